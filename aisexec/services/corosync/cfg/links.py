"""Builds the status of redundant links that corosync-cfgtool shows (docs/protocol/ipc.md 5.2)."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.services.base.links import Links
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.cfg import (
    NODE_STATUS_VERSION,
    Interface,
    LinkStatus,
    NodeStatus,
    NodeStatusHead,
    pack_node_status,
    pack_node_status_error,
)


def ring_status(links: Links, own: int) -> list[Interface]:
    """Return the status of each local link, as one character per node.

    `n` is this node, `d` a node without that link, `1` enabled, and `3` enabled and connected.
    """

    def characters(number: int) -> Iterator[str]:
        for nodeid in links.nodeids():
            found = next((link for link in links.of(nodeid) if link.number == number), None)
            if nodeid == own:
                yield "n"
            else:
                yield "d" if found is None else str(1 + 2 * found.connected)

    return [
        Interface(f"{number} {address}".encode(), "".join(characters(number)).encode())
        for number, address in links.local_addresses()
    ]


def node_status(links: Links, nodeid: int) -> bytes:
    """Return the encoded response that describes all links to one node."""
    found = links.of(nodeid)
    if not found:
        return pack_node_status_error(CsError.FAILED_OPERATION)
    by_number = {
        link.number: LinkStatus(
            enabled=1,
            connected=int(link.connected),
            mtu=link.mtu,
            src_ipaddr=link.source.encode(),
            dst_ipaddr=link.destination.encode(),
        )
        for link in found
    }
    head = NodeStatusHead(NODE_STATUS_VERSION, nodeid, int(any(link.connected for link in found)))
    statuses = tuple(by_number.get(number, LinkStatus()) for number in range(max(by_number) + 1))
    return pack_node_status(NodeStatus(head, statuses))
