"""What the log and the status say about a synchronisation that waits for a member or a lost message.

The cluster does not exclude a new node that stalls the synchronisation, because that could get it fenced.

During a slow synchronisation, the status shows a failure on another node only afterwards, and says "unknown"
for a service that may have stopped or moved.
"""

from __future__ import annotations

from typing import Final

from aisexec.services.base.service import Context, SyncWait
from aisexec.services.history.node_events import node_name
from aisexec.totem.types import Stall
from aisexec_ipc.status.advice import NO_ADVICE, Act, Advice, abbreviate, act, configure

REPAIR: Final = "repair the network (check the MTU, packet filters, cable and switch port)"

SMALL_NETMTU: Final = 1200
"""With this `netmtu`, every frame and its IP and UDP headers fit into IPv6's minimum MTU of 1280 bytes."""


def describe_sync_wait(context: Context, wait: SyncWait) -> str:
    """Return a phrase that follows "waiting for"."""
    names = abbreviate([node_name(context, nodeid) for nodeid in sorted(wait.members)])
    return f"{names} to synchronise {wait.subject}"


def describe_stalled_sync(context: Context, stall: Stall) -> str:
    """Return a clause that names the stalled synchronisation and the members that it waits for."""
    names = abbreviate([node_name(context, nodeid) for nodeid in stall.lacking])
    return f"the members cannot finish synchronising, because messages do not reach {names}"


def smaller_packets(context: Context) -> Advice:
    """Return the advice for a path that drops long packets, if the transport cannot adapt to it by itself."""
    keys = context.map
    transport = keys.text("totem.transport") or ("udp" if context.options.unlisted else "knet")
    is_small = 0 < keys.number("totem.netmtu") <= SMALL_NETMTU
    if transport not in ("udp", "udpu") or is_small:
        return NO_ADVICE
    netmtu = (
        f"stop the node behind it, set 'netmtu: {SMALL_NETMTU}' in the totem section on all nodes and restart"
        " their daemons"
    )
    knet = "stop all nodes and change to 'transport: knet', which finds the path MTU"
    return configure(netmtu, "if a path drops long packets") | configure(knet)


def stalled_sync_line(context: Context, stall: Stall) -> str:
    """Return the log line. A joining node has only its log, because it does not serve clients yet."""
    advice = Advice.of(act(Act.REMOVE_CAUSE, subject=REPAIR)) | smaller_packets(context)
    cause = describe_stalled_sync(context, stall)
    return f"Synchronisation is stalled: {cause}. No service can start or move meanwhile. {advice.text}"
