"""Keeps the service definitions (the meaning of amf.conf) equal on all members, whatever their files say.

The definitions in use change at two points, each the same in the total order on all members. During
synchronisation, the newest definitions of any member win. After it, a new amf.conf takes effect once every
member has voted for it. A member votes for its file if it has quorum, and either all nodes are present or an
operator has requested a reload.

While a member lacks this service, every node uses its own file, and AMF's mismatch rules apply. They also
cover a node that cannot obtain the winning definitions, and a node without amf.conf, which runs nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import ClassVar, Final

from aisexec.config.types.options import ConfigResult, Reconfiguration
from aisexec.services.base.service import Context, Message, Service
from aisexec.services.configuration.definitions import codec
from aisexec.services.configuration.definitions.codec import Function
from aisexec.services.configuration.definitions.document import EMPTY, Document, document_of
from aisexec.services.configuration.definitions.exchange import NO_VERSION, Exchange
from aisexec.services.configuration.definitions.messages import NO_FILE, SERVICE, Announce, Version, Vote
from aisexec.services.configuration.definitions.warning import FileWarning
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING, Configuration, RingId

STATE_FILE: Final = "amf_definitions"
"""The file in the state directory that holds the definitions in use."""


class Definitions(Service):
    """Decides which definitions AMF uses on this node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec service definitions"
    subsystem: ClassVar[str] = "AMF"
    syncs: ClassVar[bool] = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._file = self._held = document_of(context.options.amf)
        """This node's amf.conf as it was last loaded, and the definitions that this node uses."""
        self._generation = 0
        """The generation of `_held`."""
        self._agreed = NO_VERSION
        """The version that the ring uses."""
        self._is_removal_unconfirmed = False
        """True while `_agreed` is a removal from a state file that no ring with quorum has used since."""
        self._had_quorum = False
        """True if this node had quorum in its last synchronised ring."""
        self._is_authenticated = context.options.authenticated
        self._is_synchronised = False
        self._is_reload_requested = False
        self._committed = 0
        """The generation at which `aisctl config apply` committed `_file`, until that is in use. Else 0."""
        self._ring_seq = 0
        self._exchange: Exchange | None = None
        self._votes: dict[int, Vote] = {}
        """Each member's latest delivered vote. An announcement counts as a vote against."""
        self._sent_vote = NO_FILE, False
        self.on_progress: Callable[[], None] = lambda: None
        """Called whenever `is_change_pending` may have become False."""
        self.review: Callable[[ConfigResult], ConfigResult] = lambda result: result
        """Adds the refusals and warnings that depend on the services' state to the check of a new file."""
        self._warning = FileWarning(context)
        self._stored: tuple[int, Document] | None = None
        """The generation and the definitions in the state file, or None if the file is empty or missing."""
        self._problem_at_start = self._restore()

    def _restore(self) -> str:
        """Resume with the stored definitions, under which the guard may still run services.

        Return a warning if they are unusable.
        """
        content = self.context.machine.load(STATE_FILE)
        if not content:
            return ""
        has_file = self._file.fingerprint != NO_FILE
        try:
            generation, stored = codec.unpack_stored(content)
        except ValueError as error:
            if has_file:
                return f"Ignoring the state file {STATE_FILE} and starting from amf.conf: {error}"
            return self.context.machine.store(STATE_FILE, b"")
        if stored == self._removal:
            self._agreed, self._is_removal_unconfirmed = Version(generation, NO_FILE), True
        elif stored.fingerprint == NO_FILE or not has_file:
            return self.context.machine.store(STATE_FILE, b"")
        self._stored = generation, stored
        if has_file:
            self._generation, self._held = generation, EMPTY if self._agreed.is_removal else stored
            self.context.use_definitions(self._held.cluster)
        return ""

    @property
    def _removal(self) -> Document:
        """The stored form of no services. It names the nodes, so that it removes none in another cluster."""
        return EMPTY._replace(data=repr(sorted(self.context.options.addresses.items())).encode())

    def start(self) -> None:
        if self._problem_at_start:
            self.context.log(LOG_WARNING, self._problem_at_start)

    def messages(self) -> Mapping[int, Message]:
        return {
            Function.ANNOUNCE: Message(self._on_announce, codec.ANNOUNCE_SIZE),
            Function.PART: Message(self._on_part, codec.PART_SIZE),
            Function.VOTE: Message(self._on_vote, codec.VOTE_SIZE),
        }

    # The definitions in use.

    def _use(self, generation: int, document: Document) -> None:
        is_new = document.fingerprint != self._held.fingerprint
        self._generation, self._held = generation, document
        self._persist()
        if document.fingerprint == self._file.fingerprint:
            self._committed = 0
        if is_new:
            source = "this node's amf.conf" if self.is_file_in_use else "the cluster"
            self.context.log(LOG_NOTICE, f"Now using the service definitions from {source}")
            self.context.use_definitions(document.cluster)

    def _persist(self) -> None:
        stored = None  # the mere lack of a file has no version
        if self._held.fingerprint != NO_FILE:
            stored = self._generation, self._held
        elif self._agreed.is_removal:
            stored = self._agreed.generation, self._removal
        if stored == self._stored:
            return
        self._stored = stored
        content = b"" if stored is None else codec.pack_stored(*stored)
        if problem := self.context.machine.store(STATE_FILE, content):
            self.context.log(LOG_WARNING, f"Cannot write {STATE_FILE}: {problem}")

    # Reloads.

    @property
    def generation(self) -> int:
        """The generation of the definitions that the ring uses."""
        return self._agreed.generation

    def reload(self, new: Reconfiguration, committed: int = 0) -> None:
        """Apply a reloaded configuration, except that its amf.conf has to win a vote first.

        `committed` is the generation of a file that the cluster has distributed. The request to use such a
        file outlasts membership changes, unless newer definitions turn up.
        """
        self._file, self._committed = document_of(new.options.amf), committed
        self._is_authenticated &= new.options.authenticated
        self.context.reconfigure(replace(new, options=replace(new.options, amf=self._held.cluster)))
        self._is_reload_requested = True
        if self._is_synchronised and self._file.fingerprint == self._agreed.fingerprint:
            self._use(self._agreed.generation, self._file)
        self._vote_if_due()

    @property
    def is_file_in_use(self) -> bool:
        """True if this node uses the definitions in its amf.conf, or has no file and is given no work."""
        if self._file.fingerprint == NO_FILE:
            return all(unit.nodeid != self.context.nodeid for unit in self._held.cluster.units)
        return self._held.fingerprint == self._file.fingerprint

    @property
    def is_change_pending(self) -> bool:
        """True while a reloaded amf.conf is waiting for the members' votes."""
        return not self.is_file_in_use and (self._is_in_favour or not self._is_synchronised)

    def has_agreed_file(self, nodeid: int) -> bool:
        """Return True if a member has loaded an amf.conf with the definitions that the ring uses."""
        return nodeid in self._votes and self._votes[nodeid].file == self._agreed.fingerprint

    # Voting.

    @property
    def _is_in_favour(self) -> bool:
        """True if this node's file is new to the ring, and this partition may change the definitions.

        Without a reload all nodes must be present. Otherwise a stray file would take effect just when the
        other nodes fail.
        """
        context, options = self.context, self.context.options
        is_agreed = self._file.fingerprint == self._agreed.fingerprint
        if is_agreed and (self._agreed.generation or self._file.fingerprint == NO_FILE):
            return False
        nodes = options.addresses or [node.nodeid for node in self._held.cluster.nodes]
        is_complete = set(nodes) <= set(context.members)
        if self._agreed.is_removal:  # the file of a node that missed the removal must not undo it
            is_complete &= all(vote.file != NO_FILE for vote in self._votes.values())
        is_requested = self._is_reload_requested or self._committed > self._agreed.generation
        return (context.quorate or not options.votequorum) and (is_complete or is_requested)

    @property
    def wants_token(self) -> bool:
        return self._is_synchronised and self._sent_vote != (self._file.fingerprint, self._is_in_favour)

    def _vote_if_due(self) -> None:
        if self.wants_token:
            vote = self._file.fingerprint, self._is_in_favour
            message = Vote(self._ring_seq, max(0, self.context.wall_time), *vote)
            if self.context.multicast([codec.encode(message)], safe=True):
                self._sent_vote = vote
            else:
                self.context.want_token()

    def on_token_passed(self) -> None:
        self._vote_if_due()

    def on_quorum_changed(self) -> None:
        self._is_reload_requested &= self.context.quorate
        self._vote_if_due()
        self.on_progress()

    def _on_vote(self, sender: int, data: bytes) -> None:
        vote = codec.decode_vote(data)
        if vote.ring_seq != self._ring_seq or sender not in self._votes:
            return
        self._votes[sender] = vote
        generation = min(max(self._agreed.generation + 1, vote.time), codec.GENERATION_MAX)
        voters = [cast for cast in self._votes.values() if cast.file != NO_FILE] or list(self._votes.values())
        file = voters[0].file
        if file != self._agreed.fingerprint and all(
            voter.is_in_favour and voter.file == file for voter in voters
        ):
            self._agreed, self._is_removal_unconfirmed = Version(generation, file), False
            if self._file.fingerprint in (file, NO_FILE):
                self._use(generation, self._file)
        elif vote.is_in_favour and not self._agreed.generation and vote.file == self._agreed.fingerprint:
            self._agreed = Version(generation, vote.file)  # the cluster's first agreement
            if self._held.fingerprint == vote.file:
                self._use(generation, self._held)
        self._vote_if_due()
        self._update_warning()
        self.on_progress()

    def _update_warning(self) -> None:
        hosts = {unit.nodeid for unit in self._held.cluster.units}
        self._warning.update(
            nodeid
            for nodeid, vote in self._votes.items()
            if vote.file != self._agreed.fingerprint and (vote.file != NO_FILE or nodeid in hosts)
        )

    # Synchronisation.

    def on_configuration(self, change: Configuration) -> None:
        if self._is_synchronised:
            self._had_quorum = self.context.quorate
            self._is_removal_unconfirmed &= not self._had_quorum
        self._is_synchronised = False

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        self._ring_seq, self._exchange, self._votes = ring_id.seq, None, {}
        self._is_reload_requested = False

    def _current_exchange(self) -> Exchange:
        """Return this ring's exchange. It is created on first use, when quorum has been decided."""
        if self._exchange is None:
            own = self._announcement()
            held = self._held if own.version.fingerprint == self._held.fingerprint else self._file
            self._sent_vote = own.file, False
            copies = self._is_authenticated
            self._exchange = Exchange(self.context.nodeid, own, held, self._file, copies=copies)
        return self._exchange

    def _announcement(self) -> Announce:
        version, quorate = Version(self._generation, self._held.fingerprint), self.context.quorate
        if version.fingerprint == NO_FILE:  # a node that merely has no file does not compete
            version = self._agreed if self._agreed.is_removal else NO_VERSION
        quorate = not self._is_removal_unconfirmed if version.is_removal else quorate and self._had_quorum
        return Announce(self._ring_seq, version, self._file.fingerprint, quorate)

    def sync_process(self) -> bool:
        return self._current_exchange().send_next(self.context.aisexec_members, self.context.multicast)

    def _on_announce(self, sender: int, data: bytes) -> None:
        message = codec.decode_announce(data)
        if message.ring_seq == self._ring_seq and sender in self.context.aisexec_members:
            self._current_exchange().on_announce(sender, message)

    def _on_part(self, sender: int, data: bytes) -> None:
        if self._exchange is not None:
            self._exchange.on_part(sender, codec.decode_part(data))

    def sync_activate(self) -> None:
        exchange, self._exchange = self._current_exchange(), None
        self._agreed, self._is_removal_unconfirmed = exchange.winner, exchange.is_removal_unconfirmed
        for nodeid, announced in exchange.announcements.items():
            self._votes[nodeid] = Vote(self._ring_seq, 0, announced.file, is_in_favour=False)
        if self._held.fingerprint == self._file.fingerprint == NO_FILE:
            self._persist()
            return
        try:
            self._use(self._agreed.generation, exchange.winning_document())
        except ValueError as error:
            self._persist()
            advice = "Copy amf.conf from another node, and run `corosync-cfgtool -R`."
            self.context.log(LOG_ERR, f"Cannot follow the cluster's service definitions: {error}. {advice}")

    def on_synchronised(self) -> None:
        self._is_synchronised = True
        self._vote_if_due()
        self._update_warning()
        self.on_progress()
