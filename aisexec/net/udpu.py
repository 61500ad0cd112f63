"""The udpu transport for networks without multicast: each message is sent to every node by unicast."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable

from aisexec.net.addresses import canonical, sockaddr
from aisexec.net.base import Log
from aisexec.net.datagram import DatagramTransport
from aisexec.net.interfaces import Interface
from aisexec.net.knet.settings import KnetSettings
from aisexec.net.limits import UDPU_BUFFER_SIZE
from aisexec.net.settings import NetworkSettings
from aisexec.net.sockets import set_priority, set_receive_buffer, set_send_buffer
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING


class UdpuTransport(DatagramTransport):
    """Uses one socket for all sending and receiving.

    corosync sends messages from a separate socket for each member, but peers ignore the source port. From one
    socket, messages and the token form one flow, which kernel queues and multi-path networks keep in order.
    """

    def __init__(
        self, settings: NetworkSettings, log: Log, clock: Callable[[], float] = time.monotonic
    ) -> None:
        super().__init__(settings, log, clock)
        self._listed = frozenset(map(canonical, _addresses(settings)))

    def _open_sockets(self, link: Interface) -> list[socket.socket]:
        s = self.settings
        made = self._socket()
        self._bind(made, sockaddr(s.local_address, s.port, link.number), "tokens and messages")
        set_priority(made, self._log)
        set_send_buffer(made, UDPU_BUFFER_SIZE, "UDPU", self._log)
        set_receive_buffer(made, UDPU_BUFFER_SIZE, "UDPU", self._log)
        for address in _addresses(s):
            self._log(LOG_NOTICE, f"adding new UDPU member {{{address}}}")
        self.sender = made.fileno()
        self._reads_tokens(made, self._is_listed)
        return [made]

    def reconfigure(self, settings: NetworkSettings | KnetSettings) -> list[str]:
        failures = super().reconfigure(settings)
        self._listed = frozenset(map(canonical, _addresses(self.settings)))
        return failures

    def _is_listed(self, sender: tuple[str, int]) -> bool:
        if sender[0] in self._listed or not self.settings.block_unlisted_ips:
            return True
        self.stats.rejected_unlisted += 1
        self._reports.report("unlisted", sender[0], LOG_WARNING, self._unlisted(sender[0]))
        return False

    def _unlisted(self, sender: str) -> str:
        where = "the nodelist" if self.settings.members else "the member sections"
        return (
            f"Packet rejected from {sender}: the address is not in {where}. If it is a node of this"
            f" cluster, add it to {where} of all nodes; otherwise it should not use this port."
        )


def _addresses(settings: NetworkSettings) -> list[str]:
    return [*filter(None, settings.members.values()), *settings.member_addresses]
