"""An unreliable datagram queue pair with its buffers and completion queues."""

from __future__ import annotations

import ctypes
import errno
import mmap
import os
from collections import deque
from contextlib import ExitStack
from ctypes import addressof, byref
from typing import Final, NamedTuple

from aisexec.net.rdma import abi
from aisexec.net.rdma.limits import DATAGRAM_MAX, RECEIVE_SLOTS, SEND_SLOTS
from aisexec.net.rdma.port import ConnectionManager, RdmaError, created, failure

_RECEIVE_SLOT_SIZE: Final = abi.GRH_SIZE + DATAGRAM_MAX
_SEND_BUFFERS: Final = RECEIVE_SLOTS * _RECEIVE_SLOT_SIZE
"""The offset of the send buffers, which follow the receive buffers in one memory region."""


class Route(NamedTuple):
    """What is needed to send to one queue pair or multicast group."""

    handle: int
    """The address handle."""
    qpn: int
    qkey: int


class QueuePair:
    """Sends datagrams of up to `mtu` bytes and receives datagrams, on the port of the identifier `bound`.

    It lives until `resources` is closed. After an RdmaError from any method it can only be closed.
    """

    def __init__(self, manager: ConnectionManager, bound: int, mtu: int, resources: ExitStack) -> None:
        self._verbs = verbs = manager.verbs
        self._mtu = mtu
        identifier = abi.CmId.from_address(bound)
        context, self._domain = identifier.verbs, identifier.pd
        operations = context.contents.ops
        self._poll_cq = abi.POLL_CQ(operations.poll_cq)
        self._req_notify_cq = abi.REQ_NOTIFY_CQ(operations.req_notify_cq)
        self._post_send = abi.POST(operations.post_send)
        self._post_recv = abi.POST(operations.post_recv)
        self._completions = (abi.Wc * max(RECEIVE_SLOTS, SEND_SLOTS))()
        self._ignored = byref(ctypes.c_void_p())
        """The target of output parameters that are not needed."""
        self._notified_queue = byref(ctypes.c_void_p())
        """A target of its own, because ibv_get_cq_event reads this output after it has written the other."""
        self._posted = self._completed = 0
        """The numbers of datagrams given to the device and sent by it. They differ by at most SEND_SLOTS."""
        self._handles: set[int] = set()
        self._released: deque[tuple[int, int]] = deque()
        """The address handles to destroy, each with the value of `_completed` from which it is unused."""

        # Resources are freed in reverse order, so the queue pair goes before everything that it refers to.
        resources.callback(self._destroy_handles)
        start, key = self._register(_SEND_BUFFERS + SEND_SLOTS * mtu, resources)
        self._channel = created("ibv_create_comp_channel", verbs.ibv_create_comp_channel(context))
        resources.callback(verbs.ibv_destroy_comp_channel, self._channel)
        self.descriptor: int = abi.CompChannel.from_address(self._channel).fd
        """A descriptor that is readable when datagrams have arrived."""
        os.set_blocking(self.descriptor, False)
        self._send_cq = created("ibv_create_cq", verbs.ibv_create_cq(context, SEND_SLOTS, None, None, 0))
        resources.callback(verbs.ibv_destroy_cq, self._send_cq)
        queue = verbs.ibv_create_cq(context, RECEIVE_SLOTS, None, self._channel, 0)
        self._receive_cq = created("ibv_create_cq", queue)
        resources.callback(verbs.ibv_destroy_cq, self._receive_cq)
        wanted = abi.QpInitAttr(send_cq=self._send_cq, recv_cq=self._receive_cq, qp_type=abi.IBV_QPT_UD)
        wanted.cap = abi.QpCap(SEND_SLOTS, RECEIVE_SLOTS, max_send_sge=1, max_recv_sge=1)
        if manager.cm.rdma_create_qp(bound, self._domain, byref(wanted)):
            raise failure("rdma_create_qp")
        resources.callback(manager.cm.rdma_destroy_qp, bound)
        self._qp = addressof(identifier.qp.contents)
        self.number: int = identifier.qp.contents.qp_num

        self._send_parts = [abi.Sge(start + _SEND_BUFFERS + at * mtu, 0, key) for at in range(SEND_SLOTS)]
        self._sends = [
            abi.SendWr(sg_list=addressof(part), num_sge=1, opcode=abi.IBV_WR_SEND)
            for part in self._send_parts
        ]
        self._receive_parts = [
            abi.Sge(start + at * _RECEIVE_SLOT_SIZE, _RECEIVE_SLOT_SIZE, key) for at in range(RECEIVE_SLOTS)
        ]
        self._receives = [
            abi.RecvWr(at, None, addressof(part), 1) for at, part in enumerate(self._receive_parts)
        ]
        self._request_notification()
        self._offer(self._receives)

    def _register(self, size: int, resources: ExitStack) -> tuple[int, int]:
        """Allocate the buffers, and return their address and their key."""
        try:
            self._memory = resources.enter_context(mmap.mmap(-1, size, mmap.MAP_PRIVATE))
            # Before Linux 5.12, copy-on-write after a fork would move the pages away from the device.
            self._memory.madvise(mmap.MADV_DONTFORK)
        except OSError as error:
            raise failure("mmap", error.errno) from None
        start = addressof(ctypes.c_char.from_buffer(self._memory))
        region = created(
            "ibv_reg_mr",
            self._verbs.ibv_reg_mr(self._domain, start, size, abi.IBV_ACCESS_LOCAL_WRITE),
            f"the daemon must be allowed to lock {size // 1024} KB of memory (LimitMEMLOCK, ulimit -l)",
        )
        resources.callback(self._verbs.ibv_dereg_mr, region)
        return start, abi.Mr.from_address(region).lkey

    def _poll(self, queue: int, slots: int, activity: str) -> list[abi.Wc]:
        """Return a queue's completions, which are valid until the next call."""
        count = self._poll_cq(queue, slots, self._completions)
        if count < 0:
            raise failure("ibv_poll_cq", errno.EIO)
        completions: list[abi.Wc] = self._completions[:count]
        for each in completions:
            if each.status != abi.IBV_WC_SUCCESS:
                raise RdmaError(f"{activity} failed: {self._verbs.ibv_wc_status_str(each.status).decode()}")
        return completions

    # Address handles

    def create_route(self, destination: abi.UdParam) -> Route:
        """Return a route to what a lookup or a multicast join has found. The queue pair survives an error."""
        handle = created("ibv_create_ah", self._verbs.ibv_create_ah(self._domain, byref(destination.ah_attr)))
        self._handles.add(handle)
        return Route(handle, destination.qp_num, destination.qkey)

    def release(self, route: Route) -> None:
        """Destroy the route's address handle as soon as the device has sent the datagrams that use it."""
        self._released.append((self._posted, route.handle))
        self._reap()

    def _destroy_handles(self) -> None:
        while self._handles:
            self._verbs.ibv_destroy_ah(self._handles.pop())

    # Sending

    def send(self, route: Route, datagrams: list[bytes]) -> int:
        """Queue as many of the datagrams as there is room for, and return their number."""
        self._reap()
        taken = datagrams[: SEND_SLOTS - (self._posted - self._completed)]
        if not taken:
            return 0
        following = None
        for position in reversed(range(len(taken))):
            datagram, slot = taken[position], (self._posted + position) % SEND_SLOTS
            assert len(datagram) <= self._mtu, "the device would drop the datagram without an error"
            offset = _SEND_BUFFERS + slot * self._mtu
            self._memory[offset : offset + len(datagram)] = datagram
            self._send_parts[slot].length = len(datagram)
            request = self._sends[slot]
            request.wr_id = self._posted + position + 1
            request.ah, request.remote_qpn, request.remote_qkey = route
            # Sends complete in order, so the completion of the last one stands for all.
            request.send_flags = abi.IBV_SEND_SIGNALED if following is None else 0
            request.next = following
            following = addressof(request)
        if number := self._post_send(self._qp, following, self._ignored):
            raise failure("ibv_post_send", abs(number))
        self._posted += len(taken)
        return len(taken)

    def _reap(self) -> None:
        if completions := self._poll(self._send_cq, SEND_SLOTS, "sending"):
            self._completed = completions[-1].wr_id
        while self._released and self._released[0][0] <= self._completed:
            _, handle = self._released.popleft()
            self._handles.remove(handle)
            self._verbs.ibv_destroy_ah(handle)

    # Receiving

    def receive(self) -> list[tuple[bytes, int]]:
        """Return the datagrams that have arrived, each with the number of the queue pair that sent it."""
        # Request the next notification first. A datagram that the poll misses then causes one.
        if not self._verbs.ibv_get_cq_event(self._channel, self._notified_queue, self._ignored):
            self._verbs.ibv_ack_cq_events(self._receive_cq, 1)
            self._request_notification()
        elif ctypes.get_errno() not in (errno.EAGAIN, errno.EINTR):
            raise failure("ibv_get_cq_event")
        datagrams, emptied = [], []
        for each in self._poll(self._receive_cq, RECEIVE_SLOTS, "receiving"):
            offset = each.wr_id * _RECEIVE_SLOT_SIZE
            datagrams.append((self._memory[offset + abi.GRH_SIZE : offset + each.byte_len], each.src_qp))
            emptied.append(self._receives[each.wr_id])
        if emptied:
            self._offer(emptied)
        return datagrams

    def _request_notification(self) -> None:
        if number := self._req_notify_cq(self._receive_cq, 0):
            raise failure("ibv_req_notify_cq", abs(number))

    def _offer(self, requests: list[abi.RecvWr]) -> None:
        """Give receive buffers to the device."""
        following = None
        for request in requests:
            request.next = following
            following = addressof(request)
        if number := self._post_recv(self._qp, following, self._ignored):
            raise failure("ibv_post_recv", abs(number))
