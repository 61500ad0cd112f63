"""Creates the transport that the configuration selects."""

from __future__ import annotations

import time
from collections.abc import Callable

from aisexec.net.base import Log, Transport
from aisexec.net.knet.settings import KnetSettings
from aisexec.net.settings import NetworkSettings


def create_transport(
    settings: NetworkSettings | KnetSettings,
    log: Log,
    clock: Callable[[], float] = time.monotonic,
    knet_log: Log | None = None,
) -> Transport:
    """Return the configured transport, not yet started, without importing the others.

    `knet_log` receives the messages that corosync logs as KNET. Raise NetError for invalid settings.
    """
    if isinstance(settings, KnetSettings):
        from aisexec.net.knet.transport import KnetTransport

        return KnetTransport(settings, log, knet_log or log, clock)
    if settings.transport == "udp":
        from aisexec.net.udp import UdpTransport

        return UdpTransport(settings, log, clock)
    if settings.transport == "iba":
        from aisexec.net.rdma.transport import RdmaTransport

        return RdmaTransport(settings, log, clock)
    from aisexec.net.udpu import UdpuTransport

    return UdpuTransport(settings, log, clock)
