"""Tests of netlink dumps, on a socket that gives prepared answers."""

import socket
from unittest.mock import Mock

import pytest

from aisexec_guard.kernel import netlink
from aisexec_guard.kernel.netlink import NLM_F_DUMP_INTR, NLMSG_DONE, RTM_NEWADDR, Assigned, Netlink

ADDRESS = Assigned(socket.AF_INET, socket.inet_aton("192.0.2.1"), 32, 2, permanent=False)


def interrupted(times):
    """Return a Netlink whose first dumps are interrupted, and lack the address."""
    link = Netlink()
    link.close()

    def message(kind, flags, body):
        return netlink._HEADER.pack(netlink._HEADER.size + len(body), kind, flags, link._serial, 0) + body

    def answer(size):
        if link._serial <= times:
            return message(NLMSG_DONE, NLM_F_DUMP_INTR, bytes(4))
        return message(RTM_NEWADDR, 0, netlink._pack_address(ADDRESS)) + message(NLMSG_DONE, 0, bytes(4))

    link._socket = Mock(recv=answer)
    return link


def test_interrupted_dump_is_repeated():
    assert interrupted(2).assigned() == [ADDRESS]


def test_dump_that_is_always_interrupted_is_an_error():
    with pytest.raises(OSError, match="keeps changing"):
        interrupted(netlink.DUMP_ATTEMPTS).assigned()
