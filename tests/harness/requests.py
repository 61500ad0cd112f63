"""Builds CPG requests and fake zero-copy buffers for tests that call the executive directly."""

from aisexec_ipc.layouts import cpg


def pack(layout, *values):
    return layout.pack(layout.cls(*values))


def join_request(group, pid, flags=0):
    size = cpg.JOIN_REQUEST.size
    return pack(cpg.JOIN_REQUEST, cpg.CpgRequest.JOIN, size, len(group), group[:128], pid, flags)


def leave_request(group, pid):
    return pack(cpg.LEAVE_REQUEST, cpg.CpgRequest.LEAVE, cpg.LEAVE_REQUEST.size, len(group), group, pid)


def mcast_request(message, guarantee=cpg.Guarantee.AGREED):
    size = cpg.MCAST_REQUEST.size + len(message)
    return pack(cpg.MCAST_REQUEST, cpg.CpgRequest.MCAST, size, 0, guarantee, len(message)) + message


def fragment_request(place, fragment, total):
    call, size = cpg.CpgRequest.PARTIAL_MCAST, cpg.PARTIAL_MCAST_REQUEST.size + len(fragment)
    agreed = cpg.Guarantee.AGREED
    return pack(cpg.PARTIAL_MCAST_REQUEST, call, size, 0, agreed, total, len(fragment), place) + fragment


class Memory:
    """Holds zero-copy buffers in memory, indexed by path."""

    def __init__(self):
        self.buffers = {}
        self.files = {}

    def open_buffer(self, client, path, size):
        if path not in self.files:
            raise FileNotFoundError(path)
        buffer = self.files[path]
        cookie = len(self.buffers) + 1
        buffer[8:16] = cookie.to_bytes(8, "little")
        self.buffers[client, cookie] = buffer

    def read_buffer(self, client, cookie, offset, size):
        buffer = self.buffers[client, cookie]
        if offset + size > len(buffer):
            raise ValueError("outside")
        return bytes(buffer[offset : offset + size])

    def queued_bytes(self, client):
        return 0

    def release_buffer(self, client, cookie):
        del self.buffers[client, cookie]
