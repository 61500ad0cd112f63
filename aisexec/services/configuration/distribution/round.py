"""The proposer's side of one change: it collects the verdicts, decides, and waits for the installation."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from enum import Enum, auto
from typing import Final

from aisexec.config.types.disk_identity import DiskUse
from aisexec.config.types.options import FILE_NAMES, ExecutiveOptions, Reconfiguration
from aisexec.services.base.service import Context
from aisexec.services.configuration.definitions import connectivity
from aisexec.services.configuration.definitions.comparison import differences, unpack_summary
from aisexec.services.configuration.definitions.engine import Definitions
from aisexec.services.configuration.distribution import preview, refusals
from aisexec.services.configuration.distribution.limits import APPLY_TIMEOUT
from aisexec.services.configuration.distribution.messages import (
    Commit,
    Disks,
    File,
    Installed,
    NodeReport,
    Outcome,
    Propose,
    Result,
    Verdict,
)

VOTE_POLL: Final = 0.02
"""The seconds between two tests of whether the new service definitions are in use."""

NODE_BITS: Final = 16
"""The low bits of a generation, which hold the proposer's id, so that two partitions choose different ones.
"""

NO_QUORUM: Final = "This node has no quorum. Apply the change on a node that has."
COMPLETES: Final = "The nodes complete the change by themselves; `aisctl config diff` shows what is in use."


def base_of(options: ExecutiveOptions) -> str:
    """Return a hash of the files that a node has loaded."""
    from hashlib import blake2b

    return blake2b(
        ascii([options.files.get(name) for name in FILE_NAMES]).encode(), digest_size=16
    ).hexdigest()


def node_names(context: Context, nodeids: Iterable[int]) -> tuple[str, ...]:
    """Return the names of these nodes, in the order of their ids."""
    return tuple(context.options.names.get(nodeid, f"node {nodeid}") for nodeid in sorted(nodeids))


class Phase(Enum):
    """What a round is waiting for."""

    VERDICTS = auto()
    COMMIT = auto()
    INSTALLATION = auto()
    DEFINITIONS = auto()


class Round:
    """One change that a client has requested on this node. It ends with one call of `on_end`."""

    def __init__(
        self,
        context: Context,
        definitions: Definitions,
        agent_metadata: Mapping[str, str],
        maintenance: preview.Maintenance,
        proposal: Propose,
        send: Callable[[Commit], None],
        on_end: Callable[[Outcome], None],
    ) -> None:
        self._context = context
        self._definitions = definitions
        self._agent_metadata = agent_metadata
        self._maintenance = maintenance
        self._proposal = proposal
        self._send = send
        self._on_end = on_end
        self._phase = Phase.VERDICTS
        self._waiting = set(context.members)
        """The members whose verdict, or later whose installation, is outstanding."""
        self._verdicts: dict[int, Verdict] = {}
        self._disks: dict[int, tuple[DiskUse, ...]] = {}
        self._generation = 0
        self._problems: list[str] = []
        self._outcome = Outcome(Result.REFUSED)
        self._alarm = context.call_later(APPLY_TIMEOUT, self._on_timeout)

    def on_disks(self, sender: int, message: Disks) -> None:
        """Record the disks of a member."""
        if message.serial == self._proposal.serial and sender in self._waiting:
            self._disks[sender] = message.uses

    def on_verdict(self, sender: int, verdict: Verdict, checked: Reconfiguration | None) -> None:
        """Record a verdict, and decide after the last. `checked` is the proposal's result on this node."""
        if (
            self._phase is Phase.VERDICTS
            and verdict.serial == self._proposal.serial
            and sender in self._waiting
        ):
            self._waiting.remove(sender)
            self._verdicts[sender] = verdict
            if not self._waiting:
                self._decide(checked)

    def _decide(self, new: Reconfiguration | None) -> None:
        context, verdicts = self._context, dict(sorted(self._verdicts.items()))
        if new and (refusal := refusals.refuse_new_checks(new.options.amf, context.protocol_level)):
            self._end(Result.REFUSED, refusal)  # the old node's own error would not mention the upgrade
            return
        if new is not None and self._disks:
            verdicts = refusals.with_compared_disks(verdicts, self._disks, context.options, new.options)
        verdicts = refusals.without_own_disks(verdicts, (context.options if new is None else new.options).amf)
        named = zip(node_names(context, verdicts), verdicts.values(), strict=True)
        reports = tuple(
            NodeReport(name, verdict.errors, verdict.warnings, verdict.changes) for name, verdict in named
        )
        self._outcome = self._outcome._replace(nodes=reports)
        if new is None or any(report.errors for report in reports):
            failed = ", ".join(report.node for report in reports if report.errors)
            self._end(Result.REFUSED, f"The check has failed on {failed}.")
            return
        self._predict(new)
        summaries = {
            nodeid: unpack_summary(verdict.summary.encode("utf-8", "replace"))
            for nodeid, verdict in verdicts.items()
        }
        if found := connectivity.disconnections(summaries, context.options.names):
            self._end(Result.REFUSED, *found, connectivity.ADVICE)
        elif found := differences(summaries, context.options.names):
            advice = "The other configuration file differs between the nodes. Apply both files together."
            self._end(Result.REFUSED, *found, advice)
        elif found := [
            *preview.dangers(context.options, new, context.members),
            *preview.disturbed_maintenance(context.options.amf, new.options.amf, self._maintenance),
        ]:
            self._end(Result.REFUSED, *found)
        elif self._proposal.is_check:
            self._end(Result.VALID)
        elif context.options.votequorum and not context.quorate:
            self._end(Result.REFUSED, NO_QUORUM)
        else:
            self._commit()

    def _predict(self, new: Reconfiguration) -> None:
        context, old = self._context, self._context.options
        absent = node_names(
            context, (old.addresses.keys() & new.options.addresses.keys()) - {*context.members}
        )
        warnings: tuple[str, ...] = ()
        if absent and preview.locks_out_absent_nodes(old, new.options):
            cause = "The key or config_version changes"
            warnings, absent = (f"{cause}, so copy the files to {', '.join(absent)} by hand.",), ()
        services = preview.service_changes(old.amf, new.options.amf, self._agent_metadata, self._maintenance)
        self._outcome = self._outcome._replace(services=tuple(services), warnings=warnings, absent=absent)

    def _commit(self) -> None:
        context = self._context
        latest = max(context.wall_time, *(verdict.generation for verdict in self._verdicts.values()))
        self._generation = ((latest >> NODE_BITS) + 1 << NODE_BITS) + context.nodeid % (1 << NODE_BITS)
        previous = tuple(File(name, context.options.files.get(name)) for name, _ in self._proposal.files)
        self._phase, self._waiting = Phase.COMMIT, set(self._verdicts)
        self._alarm.cancel()
        self._alarm = context.call_later(APPLY_TIMEOUT, self._on_timeout)
        self._send(Commit(self._proposal.serial, self._generation, previous))

    def on_commit(self, sender: int, message: Commit) -> None:
        """Handle a commit that has taken effect, and has thereby discarded all other proposals."""
        if sender == self._context.nodeid and message.serial == self._proposal.serial:
            self._phase = Phase.INSTALLATION
        elif self._phase in (Phase.VERDICTS, Phase.COMMIT):
            name = node_names(self._context, [sender])[0]
            self._end(Result.BUSY, f"A change from {name} has come first. Run the command again.")

    def on_installed(self, sender: int, message: Installed) -> None:
        """Record a member's attempt to write the files."""
        if self._phase is not Phase.INSTALLATION or message.generation < self._generation:
            return
        self._waiting.discard(sender)
        if message.problem:
            name = node_names(self._context, [sender])[0]
            self._problems.append(f"{name} cannot write the file, and keeps trying: {message.problem}")
        if not self._waiting:
            self._phase = Phase.DEFINITIONS
            self._await_definitions(self._context.now + APPLY_TIMEOUT)

    def _await_definitions(self, deadline: float) -> None:
        self._alarm.cancel()
        if self._definitions.is_change_pending and self._context.now < deadline:
            self._alarm = self._context.call_later(VOTE_POLL, lambda: self._await_definitions(deadline))
        elif not self._definitions.is_file_in_use:
            waits = "The new services take effect when the cluster has quorum and all members have the file."
            self._end(Result.UNFINISHED, waits, *self._problems)
        else:
            self._end(Result.UNFINISHED if self._problems else Result.APPLIED, *self._problems)

    def on_membership_changed(self, left: Iterable[int]) -> None:
        """End the round, unless it is committed and can still get all confirmations.

        The change itself causes a new ring if it adds a node whose daemon already runs.
        """
        if self._phase is Phase.VERDICTS:
            self._end(Result.BUSY, "The membership has changed during the check. Run the command again.")
        elif self._phase is Phase.COMMIT:
            doubt = "The membership has changed during the commit, so all nodes get the change or none does."
            self._end(Result.UNFINISHED, doubt, "`aisctl config diff` shows what is in use.")
        elif not self._waiting.isdisjoint(left):
            self._end(Result.UNFINISHED, "The membership has changed after the commit.", COMPLETES)

    def _on_timeout(self) -> None:
        slow = f"{', '.join(node_names(self._context, self._waiting))} within {APPLY_TIMEOUT:g} s"
        if self._phase is Phase.VERDICTS:
            self._end(Result.REFUSED, f"The check has not ended on {slow}.")
        else:
            problem = f"The files were not written on {slow}. Is a disk full, or a node overloaded?"
            self._end(Result.UNFINISHED, problem, COMPLETES)

    def _end(self, result: Result, *reasons: str) -> None:
        self._alarm.cancel()
        self._on_end(self._outcome._replace(result=result, reasons=reasons))
