"""Tells whether simulated nodes and their clients have come to rest."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.msg.engine import Msg
from aisexec.services.durable.engine import Durable
from aisexec.totem.core import State
from aisexec_ipc.state_keys import CATCHING_UP_KEY
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.programs.program import Program
from aisexec_tools.sim.services.ckpt.snapshot import is_awaiting


def is_synchronised(node: Node, members: tuple[int, ...]) -> bool:
    """Return True if the node is synchronised in a ring of `members`, with nothing to send or missing."""
    if not node.serving or node.leaving or node.executive.is_config_comparison_pending:
        return False
    if node.executive.map.text(CATCHING_UP_KEY):
        return False
    core = node.executive.totem.core
    return (
        core.state is State.OPERATIONAL
        and core.memb == members
        and not (core.q_new or core.q_trans or node.executive.totem._packer.staged)
        and not core.regular_q.miss_count
        and not any(_has_work(node, program) for program in node.clients.programs.values())
    )


def _has_work(node: Node, program: Program) -> bool:
    """Return True if a client has work left. A call that is blocked for lack of quorum does not count."""
    # Allow one token timeout for ordinary responses, and for votes to be counted after a synchronisation.
    for_long = node.world.now > max(node.synchronised_since, program.awaited_since) + node.settings.token
    no_quorum = node.options.votequorum and not node.executive.quorate
    waits = program.awaited is not None and for_long and no_quorum
    if node.world.now > node.synchronised_since + node.settings.token and _waits_for_state(node, program):
        return False
    if no_quorum and program.service == "ckpt" and awaits_checkpoint(node):
        return False
    if no_quorum and _refuses_changes(node, program):
        return False
    return program.backing_off or program.busy or (node.clients.has_more(program) and not waits)


def awaits_checkpoint(node: Node) -> bool:
    """True if calls are refused because only absent nodes may have their checkpoint."""
    checkpoints = node.executive.services.get(Ckpt.id) if node.serving else None
    return isinstance(checkpoints, Ckpt) and is_awaiting(checkpoints)


def _refuses_changes(node: Node, program: Program) -> bool:
    """Return True if the votes are counted, and a client's changes get TRY_AGAIN until quorum returns."""
    if node.world.now <= node.synchronised_since + node.settings.token:
        return False
    checkpoints, queues = node.executive.services.get(Ckpt.id), node.executive.services.get(Msg.id)
    if program.service == "ckpt" and isinstance(checkpoints, Ckpt):
        return checkpoints._scheduler.refuses_changes()
    if program.service == "msg" and isinstance(queues, Msg):
        return queues._waits_for_quorum and queues._quorum_wait.has_expired
    return False


def _waits_for_state(node: Node, program: Program) -> bool:
    """Return True if the client waits for durable state, which may be newer on nodes that are down.

    With `wait_for_all`, the ring may write it although this node has no quorum.
    """
    durable = node.executive.services.get(Durable.id)
    if program.service not in ("ckpt", "msg") or not isinstance(durable, Durable):
        return False
    return durable.is_unavailable or (durable.is_writable and not node.executive.quorate)


def have_same_position(nodes: Iterable[Node]) -> bool:
    """Return True if the nodes are in one ring, and have delivered the same messages."""
    cores = (node.executive.totem.core for node in nodes)
    return len({(core.ring_id, core.my_high_delivered) for core in cores}) <= 1
