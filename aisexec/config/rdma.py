"""Checks that this machine can run the iba transport."""

from __future__ import annotations

from aisexec.config.machine import Machine
from aisexec.config.model import Network
from aisexec.config.problems import Problems, Where
from aisexec.config.schema import Values


def check_port(
    totem: Values, network: Network, node: Where, machine: Machine, problems: Problems, *, is_up: bool
) -> None:
    """Report a missing library, device or port. `node` is the position of this node's address.

    Without `is_up`, the address is on no interface that is up, and so its port cannot be found yet.
    """
    from aisexec.net.rdma.port import RdmaError  # few clusters need the RDMA modules

    where = totem.where_of("transport")
    try:
        machine.require_rdma_device()
        where = node
        port = machine.rdma_port(network.local_address, network.interface_index or 0) if is_up else None
    except RdmaError as error:
        problems.error(where, f"transport {totem.value('transport')}: {error.what}", error.advice)
        return
    if port is None:
        return
    if not port.is_active:
        problems.warning(node, f"RDMA port {port.name} is not active", port.advice_if_down)
    elif network.mtu > port.mtu:
        problems.warning(
            totem.where_of("netmtu"),
            f"totem.netmtu ({network.mtu}) is more than the MTU of RDMA port {port.name} ({port.mtu}),"
            " so frames are sent in fragments",
            f"write 'netmtu: {port.mtu}' on all nodes, or raise the MTU of the network",
        )
    if port.is_ethernet and ":" in network.mcast_address:
        problems.warning(
            totem.where_of("transport"),
            f"Linux cannot join the IPv6 group {network.mcast_address} on a RoCE v2 port",
            "remove mcastaddr, or use IPv4",
        )
