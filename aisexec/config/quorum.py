"""Derive and validate the votequorum settings, as corosync's votequorum_readconfig() does."""

from __future__ import annotations

import re

from aisexec.config.model import Quorum
from aisexec.config.nodes import ResolvedNode
from aisexec.config.problems import Problems
from aisexec.config.schema import Values
from aisexec.config.types.quorum import DeviceOptions
from aisexec.exit_codes import ExitCode
from aisexec_ipc.votes import TieBreaker

_NODEIDS = re.compile(r"[0-9]{1,10}(?: +[0-9]{1,10})*", re.ASCII)


def derive_quorum(
    root: Values, nodes: list[ResolvedNode], local: ResolvedNode | None, problems: Problems
) -> Quorum:
    """Return the effective quorum settings. Contradictions get corosync's exit code SERVICE_ENGINE_INIT."""
    section = root.one("quorum")
    if section.value("provider") is None:
        if section.written and section.items and "provider" not in section.wrong:
            problems.warning(
                section.where, "section quorum has no provider", "write 'provider: corosync_votequorum'"
            )
        return Quorum()
    device = _device(section, nodes, problems)
    _check_device(section, device, problems)
    two_node = bool(section.value("two_node"))
    follows = section.value("wait_for_all") is None
    wait_for_all = two_node if follows else bool(section.value("wait_for_all"))
    breaker, breaker_nodes = _tie_breaker(section, nodes, problems)
    if two_node and breaker is not TieBreaker.NONE:
        problems.warning(
            section.where_of("two_node"),
            "two_node and auto_tie_breaker are both specified but are not compatible",
            "two_node is disabled: remove one of them",
        )
        two_node = False
    if two_node and len(nodes) > 2:
        problems.warning(
            section.where_of("two_node"),
            f"two_node is set but there are {len(nodes)} nodes in the nodelist",
            "remove it: it gives quorum to any one or two nodes that are cut off, so every takeover needs"
            " fencing or confirm-off",
        )
    counted = sum(node.votes for node in nodes)
    tracking = bool(section.value("expected_votes_tracking") or section.value("allow_downscale"))
    configured_breaker = breaker
    if breaker is not TieBreaker.NONE and counted % 2 and not wait_for_all:
        breaker = _odd_tie_breaker(section, problems)
    expected = _expected_votes(section, counted, device, tracking)
    shared_by = {
        "two_node": two_node,
        "last_man_standing": section.value("last_man_standing"),
        "allow_downscale": section.value("allow_downscale"),
        "master_wins": device is not None and section.one("device").value("master_wins"),
        f"expected_votes below the nodelist's {counted} votes": expected < counted,
    }
    return Quorum(
        provider=section.value("provider"),
        votes=local.votes if local is not None else section.value("votes") or 1,
        expected_votes=expected,
        two_node=two_node,
        wait_for_all=wait_for_all,
        wait_for_all_follows_two_node=follows,
        last_man_standing=bool(section.value("last_man_standing")),
        last_man_standing_window=section.value("last_man_standing_window"),
        tie_breaker=breaker,
        configured_tie_breaker=configured_breaker,
        tie_breaker_nodes=breaker_nodes,
        allow_downscale=bool(section.value("allow_downscale")),
        expected_votes_tracking=tracking,
        device=device,
        proof_needed_by=tuple(name for name, is_set in shared_by.items() if is_set),
        tie_winner=0 if counted % 2 else _tie_winner(configured_breaker, breaker_nodes, nodes),
    )


def check_expected_votes(root: Values, nodes: list[ResolvedNode], problems: Problems) -> None:
    """Warn if expected_votes differs from the nodelist: too many prevents quorum, too few allows split brain.
    """
    section = root.one("quorum")
    expected = section.value("expected_votes")
    device = section.one("device")
    if section.value("provider") is None or not expected or not nodes or device.value("model"):
        return
    counted = sum(node.votes for node in nodes)
    if section.value("expected_votes_tracking") or section.value("allow_downscale"):
        problems.warning(
            section.where_of("expected_votes"),
            f"expected_votes {expected} is ignored: expected_votes_tracking uses the votes in the nodelist",
            "remove it to use the sum of the nodes' votes",
        )
    elif expected != counted:
        problems.warning(
            section.where_of("expected_votes"),
            f"expected_votes {expected} overrides the {counted} votes of the nodelist",
            "remove it to use the sum of the nodes' votes",
        )


def _device(section: Values, nodes: list[ResolvedNode], problems: Problems) -> DeviceOptions | None:
    device = section.one("device")
    if not device.value("model"):
        return None
    votes = device.value("votes")
    counted = sum(node.votes for node in nodes)
    if votes is None:
        if section.value("expected_votes"):
            what = "quorum.device.votes must be specified when expected_votes is set"
            _refuse(device, "model", what, "write 'votes: NUMBER' in section device", problems)
        elif counted != len(nodes):
            what = "quorum.device.votes must be specified when not all nodes vote 1"
            _refuse(device, "model", what, "write 'votes: NUMBER' in section device", problems)
        votes = max(0, counted - 1)
    return DeviceOptions(votes, device.value("timeout"), device.value("sync_timeout"))


def _expected_votes(section: Values, counted: int, device: DeviceOptions | None, tracking: bool) -> int:
    """Return the initial expected votes. They include a device's votes only if those were computed, not
    configured.

    As in corosync, the nodelist takes precedence over expected_votes when tracking is on.
    """
    written: int = section.value("expected_votes") or 0
    if device is not None and section.one("device").value("votes") is None:
        counted += device.votes
    return counted or written if tracking else written or counted


def _check_device(section: Values, device: DeviceOptions | None, problems: Problems) -> None:
    if device is None:
        return
    for key, name in (
        ("two_node", "two_node and quorum device cannot be configured at the same time"),
        ("last_man_standing", "quorum.device is not compatible with last_man_standing"),
        ("auto_tie_breaker", "quorum.device is not compatible with auto_tie_breaker"),
        ("allow_downscale", "quorum.device is not compatible with allow_downscale"),
    ):
        if section.value(key):
            _refuse(section, key, name, "remove one of them", problems)
    expected = section.value("expected_votes")
    written = section.one("device").value("votes")
    if expected and written and expected - written < 2:
        what = "quorum.device.votes is too high or expected_votes is too low"
        write = "expected_votes must cover the device's votes plus those of at least two nodes"
        _refuse(section, "expected_votes", what, write, problems)


def _tie_breaker(
    section: Values, nodes: list[ResolvedNode], problems: Problems
) -> tuple[TieBreaker, tuple[int, ...]]:
    text = section.value("auto_tie_breaker_node")
    where = section.where_of("auto_tie_breaker_node")
    if not section.value("auto_tie_breaker"):
        if text is not None:
            problems.warning(
                where, "auto_tie_breaker_node is meaningless if auto_tie_breaker is set to 0",
                "write 'auto_tie_breaker: 1'",
            )  # fmt: skip
        return TieBreaker.NONE, ()
    if text in (None, "lowest"):
        return TieBreaker.LOWEST, ()
    if text == "highest":
        return TieBreaker.HIGHEST, ()
    if _NODEIDS.fullmatch(text) is None:
        problems.error(
            where,
            f"quorum.auto_tie_breaker_node: {text!r} is not a valid value",
            "write lowest, highest or a space-separated list of nodeids",
            ExitCode.SERVICE_ENGINE_INIT,
        )
        return TieBreaker.LOWEST, ()
    chosen = tuple(int(word) for word in text.split())
    unknown = sorted(set(chosen) - {node.nodeid for node in nodes})
    if unknown and nodes:
        problems.warning(where, f"auto_tie_breaker_node names nodes that are not in the nodelist: {unknown}")
    return TieBreaker.LIST, chosen


def _tie_winner(breaker: TieBreaker, preferred: tuple[int, ...], nodes: list[ResolvedNode]) -> int:
    """Return the node that the ledger chooses. Unlike votequorum, it chooses among absent nodes, too."""
    nodeids = sorted(node.nodeid for node in nodes)
    ranked = {TieBreaker.LOWEST: nodeids, TieBreaker.HIGHEST: nodeids[::-1], TieBreaker.LIST: list(preferred)}
    return next((nodeid for nodeid in ranked.get(breaker, []) if nodeid in nodeids), 0)


def _odd_tie_breaker(section: Values, problems: Problems) -> TieBreaker:
    where = section.where_of("auto_tie_breaker")
    if section.value("last_man_standing"):
        problems.error(
            where,
            "auto_tie_breaker & last_man_standing not available in odd sized cluster",
            "remove last_man_standing and write 'wait_for_all: 1'",
            ExitCode.SERVICE_ENGINE_INIT,
        )
    else:
        problems.warning(
            where,
            "auto_tie_breaker is set and the cluster has an odd number of nodes",
            "it is disabled; write 'wait_for_all: 1' to use it with an odd number of nodes",
        )
    return TieBreaker.NONE


def _refuse(section: Values, key: str, what: str, write: str, problems: Problems) -> None:
    problems.error(section.where_of(key), what, write, ExitCode.SERVICE_ENGINE_INIT)
