"""Creates a link's socket with the options that kronosnet sets (docs/protocol/knet.md, 8)."""

from __future__ import annotations

import socket
from typing import Final

from aisexec.exit_codes import ExitCode
from aisexec.net.addresses import family_of
from aisexec.net.base import Log, NetError
from aisexec.net.knet.limits import SOCKET_BUFFER
from aisexec.net.sockets import (
    datagram_socket,
    forbid_fragments,
    set_priority,
    set_receive_buffer,
    set_send_buffer,
)

TOS: Final = 0x10
"""The IP type of service "low delay", which is used unless ip_dscp is set."""


def link_socket(address: str, number: int, dscp: int, small_buffers: bool, log: Log) -> socket.socket:
    """Return an unbound socket for a link. Raise OSError, or NetError if its receive buffer is too small."""
    made = datagram_socket(family_of(address), dscp << 2 if dscp else TOS)
    try:
        forbid_fragments(made)
        set_priority(made, log)
        name = f"link {number}"
        set_send_buffer(made, SOCKET_BUFFER, name, log)
        set_receive_buffer(made, SOCKET_BUFFER, name, log)
        granted = made.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) // 2
        if granted < SOCKET_BUFFER and not small_buffers:
            raise NetError(
                f"The receive buffer of link {number} is limited to {granted} bytes, so bursts would be lost:"
                f" run as root, set the sysctls net.core.rmem_max={SOCKET_BUFFER} and wmem_max likewise,"
                " or set 'allow_knet_handle_fallback: yes' in the system section.",
                ExitCode.FATAL_ERROR,
            )
    except BaseException:
        made.close()
        raise
    return made
