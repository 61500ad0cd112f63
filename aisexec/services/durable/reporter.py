"""Tells operators, in cmap and in the log, why durable state is unavailable and what they would give up."""

from __future__ import annotations

import json

from aisexec.icmap import text
from aisexec.services.base.service import Context
from aisexec.services.durable.agreement import Agreement
from aisexec.services.durable.origins import Side
from aisexec.services.durable.view_change import NO_NODES
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING
from aisexec_ipc.state_keys import (
    AWAITED_KEY,
    CATCHING_UP_KEY,
    DISK_KEY,
    FORCE_RESUME_KEY,
    KEPT_KEY,
    LOADING,
    LOST_KEY,
    OTHERS,
)
from aisexec_ipc.status.advice import Advice
from aisexec_ipc.status.durable import (
    SECOND_DISK,
    Choice,
    KeptState,
    describe_choices,
    format_given_up,
    format_nodes,
)


class Reporter:
    """Owns the status keys of durable state on one node."""

    def __init__(self, context: Context, ledger: Ledger) -> None:
        self._context = context
        self._ledger = ledger
        self._last_warning = ""
        self.wait = "", ""
        """The arguments of `describe_wait` that go with AWAITED_KEY. Both are empty if nothing is awaited."""
        self._kept = KeptState()
        self._choices: list[Choice] = []

    def start(self, *, is_loading: bool) -> None:
        """Create the keys."""
        self._publish(CATCHING_UP_KEY, LOADING if is_loading else "")
        if is_loading:
            self._context.log(LOG_NOTICE, "Loading durable state in the background")
        for key in AWAITED_KEY, LOST_KEY, KEPT_KEY, DISK_KEY:
            self._publish(key, "")

    def _publish(self, key: str, value: str) -> None:
        if self._context.map.get(key) != text(value):
            self._context.map.set(key, text(value))

    def publish_disk_error(self, error: str) -> None:
        """Publish why this node cannot write its journal. The text is empty if it can."""
        self._publish(DISK_KEY, error)

    def publish_catching_up(self, state: str) -> None:
        """Publish how this node is catching up. The text is empty if it is not behind."""
        if self._context.map.text(CATCHING_UP_KEY) == LOADING and state != LOADING:
            self._context.log(LOG_NOTICE, "Durable state has been loaded")
        self._publish(CATCHING_UP_KEY, state)

    def take_go_on(self, agreement: Agreement) -> bool:
        """Clear the key of `aisctl state go-on`. If it named the awaited nodes, log that and return True."""
        nodes = self._context.map.text(FORCE_RESUME_KEY)
        self._publish(FORCE_RESUME_KEY, "")  # otherwise repeating the command would not change the key
        if not nodes or nodes != self._awaited(agreement):
            return False
        kept = self._kept_state(agreement)
        self._context.log(LOG_WARNING, kept.describe())
        given_up = format_given_up(nodes, _listed(agreement.lost), is_choice=bool(kept.replaces))
        line = f"Resuming durable state without {given_up} (forced by aisctl state go-on)"
        self._context.log(LOG_WARNING, line)
        return True

    def publish_wait(self, agreement: Agreement) -> None:
        """Publish and log why durable state is unavailable, or that it is available again."""
        awaited = self._awaited(agreement)
        choices = agreement.origins.choices if _needs_operator(agreement) else ()
        self._choices = [self._choice(side) for side in choices]
        lost = _listed(agreement.lost) if awaited and not choices else ""
        loaders = self._awaited_loaders(agreement)
        waits_for_nodes = bool(awaited or loaders)
        self._kept = self._kept_state(agreement) if waits_for_nodes else KeptState()
        self._publish(KEPT_KEY, json.dumps(self._kept._asdict()) if waits_for_nodes else "")
        self._publish(LOST_KEY, lost)
        self._publish(AWAITED_KEY, awaited)
        # If only members that have lost their copy are awaited, the advice must not be to bring nodes back.
        may_return = "" if awaited == lost else awaited
        absent = OTHERS if choices else may_return
        self.wait = absent, lost
        if awaited or choices:
            reason, advice = self.describe_wait(*self.wait)
            warning = f"{reason} {advice.text}"
        elif agreement.unconfigured and agreement.wanted:
            nodes = format_nodes(_listed(agreement.unconfigured))
            warning = f"Durable state is unavailable until a quorum provider is configured on {nodes}"
            warning += ". Give all nodes the same corosync.conf"
        elif loaders:
            nodes = format_nodes(_listed(loaders))
            warning = f"Durable state is unavailable until it has been loaded on {nodes}"
        elif agreement.awaits_second_disk:
            warning = SECOND_DISK
        else:
            warning = ""
        if warning and warning != self._last_warning:
            self._context.log(LOG_WARNING, warning)
        elif self._last_warning and not warning and agreement.view is not None:
            self._context.log(LOG_NOTICE, "Durable state is available again")
        if warning or agreement.view is not None:
            self._last_warning = warning

    def describe_wait(self, absent: str, lost: str) -> tuple[str, Advice]:
        """Return why durable state waits, and what to do. If only `go-on` can help, say what it keeps."""
        if self._choices:
            return describe_choices(self._choices)
        reason, advice = self._ledger.explain.describe_durable_wait(absent, lost)
        return (reason if absent else f"{reason} {self._kept.forecast()}"), advice

    def _awaited_loaders(self, agreement: Agreement) -> frozenset[int]:
        """Return the members for whose journals a quorate ring waits."""
        if agreement.reloading is not None:
            return frozenset({agreement.reloading})
        return agreement.loading if self._context.quorate and agreement.view is None else NO_NODES

    def _kept_state(self, agreement: Agreement) -> KeptState:
        sources = agreement.sources
        name_of = self._ledger.fences.name_of
        if loaders := self._awaited_loaders(agreement):
            return KeptState(loading=name_of(min(loaders)))
        if side := agreement.origins.side_of(self._context.nodeid):
            return self._state_of(side)._replace(replaces=", ".join(self._names(_opponents(agreement, side))))
        if not sources or any(agreement.statuses[nodeid].replica.is_damaged for nodeid in sources):
            return KeptState()
        source = min(sources)
        return KeptState(name_of(source), *agreement.statuses[source].contents)

    def _choice(self, side: Side) -> Choice:
        return Choice(side.is_restored, self._names(side.nodes), self._state_of(side))

    def _state_of(self, side: Side) -> KeptState:
        return KeptState(self._ledger.fences.name_of(side.newest), *side.status.contents)

    def _names(self, nodes: frozenset[int]) -> list[str]:
        return [self._ledger.fences.name_of(nodeid) for nodeid in sorted(nodes)]

    def _awaited(self, agreement: Agreement) -> str:
        """Return the value of AWAITED_KEY: the nodes that an operator gives up with `aisctl state go-on`."""
        if not _needs_operator(agreement):
            return ""
        if not agreement.origins.choices:
            return _listed(agreement.may_return or agreement.lost) or OTHERS
        side = agreement.origins.side_of(self._context.nodeid)
        return "" if side is None else _listed(_opponents(agreement, side))


def _needs_operator(agreement: Agreement) -> bool:
    return agreement.waits and agreement.reloading is None


def _opponents(agreement: Agreement, side: Side) -> frozenset[int]:
    return NO_NODES.union(*(choice.nodes for choice in agreement.origins.choices)) - side.nodes


def _listed(nodes: frozenset[int]) -> str:
    return " ".join(map(str, sorted(nodes)))
