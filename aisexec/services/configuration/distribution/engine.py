"""Installs configuration files on all nodes, or on none.

A change is a two-phase commit within one ring. Every member checks the proposed files against its own
machine and returns a verdict. If all are in favour, the proposer multicasts the commit. At its delivery each
member loads the configuration that it has checked, as in a reload, and its catalogue writes the files.

A membership change discards all proposals. The members of a new ring offer the revisions that they have, so
a commit that any node has stored reaches every node in the end.

Files make root run commands and contain passwords. A node therefore takes requests only from root, or from
the owner of a development node. It sends and accepts files only if its traffic has been encrypted since the
daemon started.

A change is refused without quorum, while any node runs corosync, or if the configuration has changed since
the preview. <!-- promise: apply-refusals --> A file is replaced atomically, and keeps its owner and mode.
Only root can read an amf.conf that a change has created.

Nor may a change leave the running nodes without quorum, or change the quorum settings while an absent node,
unaware of the change, could get the quorum device's vote.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, ClassVar, cast

from aisexec.config.types.findings import Findings
from aisexec.config.types.options import (
    AMF_CONF,
    FILE_NAMES,
    ConfigResult,
    ExecutiveOptions,
    FileTask,
    Reconfiguration,
)
from aisexec.services.base.accepted import accept, load_accepted, needed_keys
from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.outbox import Outbox
from aisexec.services.base.service import AnomalyError, Client, Context, Message, Request, Service
from aisexec.services.configuration.definitions.comparison import pack_summary, summarise
from aisexec.services.configuration.definitions.engine import Definitions
from aisexec.services.configuration.distribution import codec
from aisexec.services.configuration.distribution.catalogue import Catalogue
from aisexec.services.configuration.distribution.limits import (
    ANSWER_BYTES_MAX,
    PACKED_FILES_BYTES_MAX,
    REPORT_LINE_MAX,
    REPORT_LINES_MAX,
    UNSENT_MAX,
)
from aisexec.services.configuration.distribution.messages import (
    SERVICE,
    SOCKET,
    Change,
    Commit,
    Copy,
    Disks,
    File,
    Held,
    Installed,
    InUse,
    Offer,
    Outcome,
    Propose,
    Result,
    Revision,
    State,
    UseQuery,
    Verdict,
    Want,
)
from aisexec.services.configuration.distribution.preview import NO_MAINTENANCE, Maintenance
from aisexec.services.configuration.distribution.refusals import refuse_hazards, refuse_new_checks
from aisexec.services.configuration.distribution.round import Round, base_of, node_names
from aisexec.services.failover.amf.admin.replica_edits import review
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.history.engine import History
from aisexec.totem.types import LOG_NOTICE, Configuration
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, ResponseHeader

NOT_ENCRYPTED = (
    "Files are distributed only if the cluster's traffic has been encrypted since the daemon started. Set"
    " `secauth: on` in corosync.conf and restart the daemons."
)


@dataclass(slots=True)
class Proposal:
    """A delivered proposal, and the configuration that it gives on this node once it has been checked."""

    message: Propose
    checked: Reconfiguration | None = None
    accepts: tuple[str, ...] | None = None
    """With `--allow-missing`, the keys of the findings that this node's verdict has shown."""


class Distribution(Service):
    """Serves `aisctl config`, and takes part in the changes that other members propose."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec configuration distribution"
    subsystem: ClassVar[str] = "CFG"
    socket: ClassVar[str | None] = SOCKET

    def __init__(self, context: Context, definitions: Definitions, history: History, amf: Amf | None) -> None:
        super().__init__(context)
        self._history = history
        self._definitions = definitions
        self._amf = amf
        if amf is not None:
            definitions.review = lambda result: review(amf.table, result)
            amf.health.loading_members = lambda: self._loading_members(amf)
        self._is_encrypted = context.options.encrypted
        self._outbox = Outbox(context, UNSENT_MAX, 4 * PACKED_FILES_BYTES_MAX)
        self.catalogue = Catalogue(context, self._load, self._report_installed)
        self._round: Round | None = None
        self._proposals: dict[int, Proposal] = {}
        """Each member's latest proposal since the last commit or configuration. All members have the same."""
        self._offered: dict[str, int] = {}
        """The highest generation of each file that this ring has offered, whether current or not."""
        self._wanted: dict[str, int] = {}
        """The highest generation of each file that this node has asked this ring for."""
        self._offers: dict[int, Offer] = {}
        """Each member's offer in this ring."""
        self._fetching: set[int] = set()
        """The members that have asked this ring for files, and have not tried to install any since."""
        self._is_copy_in_flight = False

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        definitions = cast("Definitions", others[Definitions.id])
        history = cast("History", others[History.id])
        return cls(context, definitions, history, cast("Amf | None", others.get(Amf.id)))

    def start(self) -> None:
        self.catalogue.restore()

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        self._is_encrypted &= new.encrypted

    # Clients.

    def requests(self) -> Mapping[int, Request]:
        return {
            number: Request(partial(self._on_request, number), REQUEST_HEADER.size, flow_control=True)
            for number in range(len(codec.REQUESTS))
        }

    def _on_request(self, number: int, client: Client, data: bytes) -> None:
        def answer(message: State | InUse | Outcome) -> None:
            body = codec.pack(message)
            header = ResponseHeader(number, RESPONSE_HEADER.size + len(body), CsError.OK)
            if len(body) > ANSWER_BYTES_MAX:
                self.context.respond(client.id, pack_response(number, CsError.TOO_BIG))
            else:
                self.context.respond(client.id, RESPONSE_HEADER.pack(header) + body)

        if client.uid not in (0, self.context.machine.owner):
            self.context.respond(client.id, pack_response(number, CsError.ACCESS))
            return
        try:
            request: object = codec.unpack(codec.REQUESTS[number], bytes(data[REQUEST_HEADER.size :]))
        except ValueError as error:
            self.context.close(client.id, f"bad request: {error}")
            return
        if isinstance(request, Change):
            self.change(request, answer)
        elif isinstance(request, UseQuery):
            answer(InUse(self.context.options.key_file, self._definitions.is_file_in_use))
        else:
            answer(self.state())

    def state(self) -> State:
        """Return the files that this node has loaded, and their revisions."""
        options, members = self.context.options, tuple(self.context.members)
        files = tuple(File(name, options.files.get(name)) for name in FILE_NAMES)
        revisions = tuple(self.catalogue.revisions.values())
        return State(options.path, files, base_of(options), revisions, members, self._obstacle())

    def _obstacle(self) -> str:
        """Return why this cluster cannot distribute files, or an empty string."""
        context = self.context
        if not self._is_encrypted:
            return NOT_ENCRYPTED
        advice = "which cannot receive files. Finish the upgrade first."
        if others := set(context.members) - context.aisexec_members:
            return f"The cluster has corosync on {', '.join(node_names(context, others))}, {advice}"
        return ""

    def change(self, change: Change, answer: Callable[[Outcome], None]) -> None:
        """Check or apply files on all members. `answer` is called once."""
        if refusal := self._refusal(change):
            answer(Outcome(Result.REFUSED, (refusal,)))
            return
        if conflict := self._conflict(change):
            answer(Outcome(Result.BUSY, (conflict,)))
            return

        def on_end(outcome: Outcome) -> None:
            self._round = None
            answer(outcome)

        proposal = Propose(self._outbox.next_serial(), change.files, change.allows_missing, change.is_check)
        metadata = {} if self._amf is None else self._amf.agent_metadata
        self._round = Round(
            self.context, self._definitions, metadata, self._maintenance(), proposal, self._send, on_end
        )
        self._send(proposal)

    def _maintenance(self) -> Maintenance:
        if self._amf is None:
            return NO_MAINTENANCE
        table = self._amf.table
        groups, units = table.cluster.groups, table.cluster.units
        roles = ((unit, role) for unit in units for role in table.unit_assignments[unit.number].values())
        running = (unit for unit, role in roles if role.may_be_active or unit.replica or unit.is_sa_aware)
        return Maintenance(
            frozenset(groups[number].name for number in table.maintained),
            frozenset(filter(table.is_in_maintenance, {*table.nodes, *self.context.options.addresses})),
            frozenset((groups[unit.group].name, unit.nodeid) for unit in running),
            frozenset(table.maintenance.intersection(self.context.members)),
        )

    def _conflict(self, change: Change) -> str:
        """Return why a change has to be requested again, or an empty string."""
        if self._round is not None or not self._outbox.idle:
            return "Another change or a membership change is in progress. Try again."
        if change.base not in ("", base_of(self.context.options)):
            return "The configuration has changed since this change was prepared. Run the command again."
        return ""

    def _refusal(self, change: Change) -> str:
        options = self.context.options
        if obstacle := self._obstacle():
            return obstacle
        if not _are_distinct_files(change.files):
            return f"Only {' and '.join(FILE_NAMES)} can be applied, one of each."
        revisions = self.catalogue.revisions | {
            name: Revision(name, 0, text, options.files.get(name)) for name, text in change.files
        }
        if (size := len(codec.pack(Copy(tuple(revisions.values()))))) > PACKED_FILES_BYTES_MAX:
            return (
                f"The files and their previous versions compress to {size} bytes, and the limit is"
                f" {PACKED_FILES_BYTES_MAX}. Copy the file to each node and reload instead."
            )
        return ""

    # Messages.

    def messages(self) -> Mapping[int, Message]:
        handlers: dict[type, Callable[[int, Any], None]] = {
            Propose: self._on_propose,
            Disks: self._on_disks,
            Verdict: self._on_verdict,
            Commit: self._on_commit,
            Installed: self._on_installed,
            Offer: self._on_offer,
            Want: self._on_want,
            Copy: self._on_copy,
        }
        return {
            number: Message(partial(self._on_message, kind, handlers[kind]), EXEC_HEADER.size)
            for number, kind in enumerate(codec.FUNCTIONS)
        }

    def _on_message(self, kind: type, handler: Callable[[int, Any], None], sender: int, data: bytes) -> None:
        if not self._is_encrypted and kind is not Propose:  # a proposal is answered with a refusal
            return
        try:
            message: object = codec.unpack(kind, bytes(data[EXEC_HEADER.size :]))
        except ValueError as error:
            raise AnomalyError(str(error)) from None
        handler(sender, message)

    def _send(self, message: object) -> None:
        body = codec.pack(message)
        header = self.header(codec.FUNCTIONS.index(type(message)), EXEC_HEADER.size + len(body))
        if not self._outbox.full:  # the proposer then times out
            self._outbox.submit([EXEC_HEADER.pack(header) + body], safe=isinstance(message, Commit))

    @property
    def wants_token(self) -> bool:
        return self._outbox.waits_for_room

    def on_token_passed(self) -> None:
        self._outbox.flush()

    # The two phases of a change.

    def _on_propose(self, sender: int, message: Propose) -> None:
        if not _are_distinct_files(message.files):
            raise AnomalyError("proposal of unknown configuration files")
        if not self._is_encrypted:
            self._send(Verdict(sender, message.serial, (NOT_ENCRYPTED,)))
            return
        self._proposals[sender] = proposal = Proposal(message)
        files = self.catalogue.pending_files | dict(message.files)
        strict = () if message.allows_missing else tuple(file.name for file in message.files)
        task = FileTask(files, strict=strict)
        self.context.read_configuration(partial(self._on_checked, sender, proposal), task)

    def _on_checked(self, proposer: int, proposal: Proposal, result: ConfigResult) -> None:
        if self._proposals.get(proposer) is not proposal:
            return
        context, serial = self.context, proposal.message.serial
        result = self._definitions.review(result)
        proposal.checked = good = result.reconfiguration
        if good is None:
            self._send(Verdict(proposer, serial, self._sendable(result.errors or ("the check has failed",))))
            return
        if context.links is not None and not proposal.message.is_check:
            context.links.expect_key(good.options.crypto)  # the commit may be retransmitted with a new key
        summary = pack_summary(summarise(good)).decode()
        generation = max(self.catalogue.generation(*FILE_NAMES), self._definitions.generation)
        errors, warnings = refuse_hazards(context.options, good.options, good.warnings)
        if self._accepts_findings(proposal.message, good):
            warnings, proposal.accepts = self._findings_to_accept(replace(good, warnings=warnings))
        errors, warnings, changes = map(self._sendable, (errors, warnings, good.changes))
        if good.disks:
            self._send(Disks(proposer, serial, good.disks))
        self._send(Verdict(proposer, serial, errors, warnings, changes, summary, generation))

    def _accepts_findings(self, message: Propose, new: Reconfiguration) -> bool:
        """Return True for an operator's `--allow-missing`. The removal of a node sets that flag by itself."""
        keeps_nodes = self.context.options.addresses.keys() <= new.options.addresses.keys()
        return message.allows_missing and AMF_CONF in dict(message.files) and keeps_nodes

    def _findings_to_accept(self, new: Reconfiguration) -> tuple[Findings, tuple[str, ...]]:
        """Return the warnings for the verdict, and the keys of those that fit into it."""
        keys, warnings = dict(new.acceptable), list(new.warnings)
        # A check of the files runs no agent, so the start checks supply the results of validate-all.
        for text, key in () if self._amf is None else self._amf.failed_validations(new.options.amf):
            keys[text] = key
            warnings.append(text)
        # New findings come first, so that a further apply reaches those that do not fit into this verdict.
        old = load_accepted(self.context.machine)
        warnings.sort(key=lambda warning: warning not in keys or keys[warning] in old)
        return tuple(warnings), tuple(keys[shown] for shown in warnings[:REPORT_LINES_MAX] if shown in keys)

    def _sendable(self, findings: Findings) -> Findings:
        """Shorten findings to the limits."""
        kept = [
            finding[:REPORT_LINE_MAX]
            if isinstance(finding, str)
            else replace(finding, text=finding.text[:REPORT_LINE_MAX])
            for finding in findings[:REPORT_LINES_MAX]
        ]
        more = len(findings) - len(kept)
        return (*kept, *([f"and {more} more"] if more else []))

    def _on_disks(self, sender: int, message: Disks) -> None:
        if self._round is not None and message.proposer == self.context.nodeid:
            self._round.on_disks(sender, message)

    def _on_verdict(self, sender: int, message: Verdict) -> None:
        own = self._proposals.get(self.context.nodeid)
        if self._round is not None and own is not None and message.proposer == self.context.nodeid:
            self._round.on_verdict(sender, message, own.checked)

    def _on_commit(self, sender: int, message: Commit) -> None:
        proposal = self._proposals.get(sender)
        if proposal is None or proposal.message.serial != message.serial or proposal.checked is None:
            return
        self._proposals.clear()
        previous, files = dict(message.previous), proposal.message.files
        names, by = " and ".join(file.name for file in files), node_names(self.context, [sender])[0]
        self.context.log(LOG_NOTICE, f"Applying a new {names}, as root on {by} has requested")
        if sender == self.context.nodeid:
            self._history.add_command(0, f"config apply {names}")  # only root may
        for name, text in files:
            if previous.get(name) == text and name in self.catalogue.revisions:
                previous[name] = self.catalogue.revisions[name].previous  # applying twice keeps the rollback
        self.catalogue.adopt([Revision(n, message.generation, text, previous.get(n)) for n, text in files])
        if self._round is not None:
            self._round.on_commit(sender, message)
        if proposal.accepts is not None:
            needed = needed_keys(proposal.checked.options.amf, self.context.nodeid)
            accept(self.context.machine, proposal.accepts, needed)
        self._load(proposal.checked)

    def _load(self, new: Reconfiguration) -> None:
        revision = self.catalogue.revisions.get(AMF_CONF)
        is_committed = revision is not None and revision.text == new.options.files.get(AMF_CONF)
        self._definitions.reload(new, self.catalogue.generation(AMF_CONF) if is_committed else 0)

    def _report_installed(self, generation: int, problem: str) -> None:
        if self._is_encrypted:
            self._send(Installed(generation, problem[:REPORT_LINE_MAX]))

    def _on_installed(self, sender: int, message: Installed) -> None:
        self._fetching.discard(sender)
        if self._round is not None:
            self._round.on_installed(sender, message)

    # Nodes that have missed a change.

    def on_configuration(self, change: Configuration) -> None:
        self._outbox.closed = True
        self._proposals, self._offered, self._wanted = {}, {}, {}
        self._offers.clear()
        self._fetching.clear()
        self._is_copy_in_flight = False
        if self._round is not None:
            self._round.on_membership_changed(change.left)

    def on_synchronised(self) -> None:
        self._outbox.closed = False
        self._outbox.flush()
        revisions = self.catalogue.revisions.values()
        held = [Held(one.name, one.generation, self._is_offered(one.name)) for one in revisions]
        if held and self._is_encrypted:
            self._send(Offer(tuple(held)))

    def _is_offered(self, name: str) -> bool:
        """Return True if members may fetch a revision. A 2.1.0 node could not read the new forms of check."""
        if name == AMF_CONF and refuse_new_checks(self.context.options.amf, self.context.protocol_level):
            return False
        return self.catalogue.is_current(name)

    def _on_offer(self, sender: int, message: Offer) -> None:
        self._offers[sender] = message
        wanted = {}
        for name, generation, is_current in (held for held in message.held if held.name in FILE_NAMES):
            self._offered[name] = max(self._offered.get(name, 0), generation)
            if is_current and generation > max(self.catalogue.generation(name), self._wanted.get(name, 0)):
                wanted[name] = generation
        if wanted:
            self._wanted |= wanted
            self._send(Want(sender))

    def _on_want(self, sender: int, message: Want) -> None:
        self._fetching.add(sender)
        if message.donor == self.context.nodeid and not self._is_copy_in_flight:
            self._is_copy_in_flight = True
            revisions = self.catalogue.revisions.values()
            current = (revision for revision in revisions if self._is_offered(revision.name))
            self._send(Copy(tuple(current)))

    def _on_copy(self, sender: int, message: Copy) -> None:
        self._is_copy_in_flight &= sender != self.context.nodeid
        newer = [
            revision
            for revision in message.revisions
            if revision.name in FILE_NAMES
            and self.catalogue.generation(revision.name) < revision.generation
            and revision.generation >= self._offered.get(revision.name, 0)
        ]
        if newer:
            self.catalogue.adopt(newer)

    def _loading_members(self, amf: Amf) -> set[int]:
        """Return the members that are getting files, or that have them and await AMF's next comparison."""
        repaired = filter(self._definitions.has_agreed_file, amf.table.mismatched)
        return {*filter(self._will_adopt, self._fetching), *repaired}

    def _will_adopt(self, nodeid: int) -> bool:
        """Return True if a member lacks an offered revision that no manual edit has superseded."""
        own = {held.name: held.generation for held in self._offers.get(nodeid, Offer(())).held}
        current = (held for offer in self._offers.values() for held in offer.held if held.is_current)
        newest = (held for held in current if held.generation == self._offered.get(held.name))
        return any(own.get(held.name, 0) < held.generation for held in newest)


def _are_distinct_files(files: tuple[File, ...]) -> bool:
    return 0 < len(files) == len({file.name for file in files} & set(FILE_NAMES))
