"""Durable state: what outlives a power cut of all nodes, for all services that have any.

A service tells here which of its changes are durable.  All nodes carry these out in the same order, so the
n-th names the same change everywhere.  Each node writes them to its journal (aisexec.journal), many with one
sync, and tells the others how far its disk is.  Who waits for an answer gets it when nobody could go on
without the change: aisexec.services.durable.succession.

    agreement       what the nodes of a ring have agreed on
    saving          what this node's disk has
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import ClassVar

from aisexec.icmap import Change, text
from aisexec.services.base import Context, Message, Service
from aisexec.services.durable.agreement import Agreement, Saved
from aisexec.services.durable.electorate import electorate
from aisexec.services.durable.messages import (
    DURABLE_SAVED,
    DURABLE_TOLD,
    SERVICE,
    Function,
    Told,
    pack_saved,
    pack_told,
    unpack_told,
)
from aisexec.services.durable.owner import Owner
from aisexec.services.durable.saving import Saving
from aisexec.services.durable.succession import NOBODY, Number, Standing, View
from aisexec.services.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.options import ExecutiveOptions
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING, Configuration, RingId
from aisexec_ipc.state_keys import AWAITED_KEY, DISK_KEY, GO_ON_KEY, OTHERS, in_words

# For each commit of each disk.
_unpack_saved = DURABLE_SAVED.struct.unpack_from
_new = tuple.__new__


class Durable(Service):
    """The engine of one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec durable state"
    subsystem: ClassVar[str] = "DURABLE"
    syncs: ClassVar[bool] = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._owners: list[Owner] = []
        self._saving = Saving(context, self._owners, self._saved, self._disk_changed)
        self._agreement = Agreement(0, NOBODY, {}, 0, self._renewed)
        self._heard: dict[int, Told] = {}
        self._ring_seq = 0
        self._unbroken = self._refused = False
        self._off: frozenset[int] = NOBODY
        self._wanted = self._forced = False
        self._told: Told | None = None
        """What the others know of us."""
        self._untold = False
        """That is not up to date."""
        self._said = False
        self._unsent: Saved | None = None
        """What they do not know yet of our disk."""
        self._said_last = ""
        self._went_on_until = 0.0
        self._in_step = self._leaves = False

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service | None:
        """None without a quorum provider: then nobody can say which state is the newest."""
        return cls(context) if context.options.votequorum else None

    # ------------------------------------------------------------- for services

    def join(self, owner: Owner) -> None:
        """It has durable state."""
        self._owners.append(owner)

    def want(self) -> None:
        """There is to be something durable."""
        self._wanted = True
        self._tell()

    @property
    def goes_on(self) -> bool:
        """Durable state may change: the same on all nodes at the same place in the order of messages."""
        return self._agreement.view is not None

    def _take_off_the_wait(self) -> None:
        """Before nodes tell each other for how long things have been unused, and when they go on."""
        for owner in self._owners:
            owner.waited(self._went_on_until)
        self._went_on_until = self.context.now

    def _note_time(self) -> None:
        if self._in_step and self.goes_on:
            self._went_on_until = self.context.now

    @property
    def waits(self) -> bool:
        """There is durable state, and it may be newer elsewhere."""
        return self._agreement.wanted and not self.goes_on

    @property
    def takes_changes(self) -> bool:
        """Programs may ask for some now."""
        return self._agreement.has_room and self.context.quorate

    @property
    def is_source(self) -> bool:
        """In this ring the state that this node came with counts; others are about to take it over."""
        return not self._agreement.sources or self.context.nodeid in self._agreement.sources

    @property
    def sources(self) -> frozenset[int]:
        """All of whom that is true; empty: everybody's counts."""
        return self._agreement.sources

    @property
    def position(self) -> int:
        """Number of the last change."""
        return self._agreement.position

    @property
    def stored(self) -> int:
        """Up to this one, they are there for good."""
        return self._agreement.stored

    def changed(self) -> int:
        """A durable change has been carried out on all nodes, and its keys are in the journal; its number."""
        position = self._agreement.position = self._agreement.position + 1
        self._saving.changed(position)
        return position

    @property
    def journal(self) -> Saving | None:
        """Where this node's changes are written; None: not now, all is compared later."""
        return self._saving if self._saving.writes else None

    def progress(self) -> None:
        """A service has got something that was missing here."""
        self._saving.go_on()

    # ------------------------------------------------------------- life

    def start(self) -> None:
        """What the disk holds."""
        self._show(AWAITED_KEY, "")
        self._show(DISK_KEY, "")
        self.context.map.track(GO_ON_KEY, self._ordered)
        self._went_on_until = self.context.now
        self._saving.load()

    def _show(self, key: str, value: str) -> None:
        if self.context.map.get(key) != text(value):
            self.context.map.set(key, text(value))

    def _ordered(self, change: Change) -> None:
        nodes = self.context.map.text(GO_ON_KEY)
        self._show(GO_ON_KEY, "")  # the same order once more would be no change
        if nodes and nodes == self._awaited:
            self._forced = True
            self.context.log(LOG_WARNING, f"Durable state goes on without {in_words(nodes)}, as ordered")
            self._tell()

    def messages(self) -> Mapping[int, Message]:
        """By function number."""
        return {
            Function.STANDING: Message(self._hear, DURABLE_TOLD.size),
            Function.SAVED: Message(self._hear_saved, DURABLE_SAVED.size),
            Function.LEAVE: Message(self._hear_leave, EXEC_HEADER.size),
        }

    def counters(self) -> Mapping[str, int]:
        """Statistics by name."""
        agreement, saving = self._agreement, self._saving
        return {
            "waits_for_nodes": int(agreement.waits),
            "disk_failing": int(bool(saving.failure)),
            "changes_unsaved": max(0, agreement.position - agreement.stored) if self.goes_on else 0,
            "bytes": saving.size,
        }

    def leaving(self) -> bool:
        """The others need not wait for us."""
        self._leaves = True
        if self._saving.view is not None:
            ident = exec_id(SERVICE, Function.LEAVE)
            return self.context.multicast([EXEC_HEADER.pack(ExecHeader(ident, EXEC_HEADER.size))])
        return False

    def _hear_leave(self, nodeid: int, message: bytes) -> None:
        if nodeid != self.context.nodeid:
            self._off |= {nodeid}

    def node_off(self, nodeid: int) -> None:
        """It has been switched off."""
        if nodeid not in self.context.members:
            self._off |= {nodeid}
            self._tell()

    def device_voted(self, votes: bool) -> None:
        """If not for us, others may have gone on with its vote, although we have not lost quorum."""
        if not votes:
            self._refused, self._unbroken = True, False
            self._tell()
        elif self._refused:
            self._refused, self._told = False, None  # to be said again: see _reassure
            self._tell()

    def _reassure(self, told: Told) -> None:
        """What we have said since the device refused us has come round: so nobody had left this ring."""
        agreement, here = self._agreement, self.context.nodeid
        view = agreement.view
        if self._refused or self._unbroken or told.standing.unbroken or view is None or not agreement.known:
            return
        if here in view.members and not view.others_may_have_quorum(agreement.present):
            self._unbroken, self._off = self.context.quorate, NOBODY
            self._tell()

    def quorum_changed(self) -> None:
        """What we have to say is another thing."""
        self._unbroken &= self.context.quorate
        self._tell()

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Perhaps others vote."""
        self._tell()

    # ------------------------------------------------------------- telling the others

    def _own(self) -> Told:
        saving = self._saving
        standing = Standing(saving.view, saving.whole, saving.position, self._unbroken, self._off)
        return Told(
            standing,
            electorate(self.context),
            self.context.wall_time // 1_000_000_000,
            self.context.quorate,
            self._wanted or any(owner.wants for owner in self._owners),
            self._forced,
            bool(saving.failure),
            eras=True,
        )

    def _tell(self) -> None:
        """What is new, as soon as there is room; in a synchronisation all is told anyway."""
        if not self._in_step:
            return
        own = self._own()
        self._untold = self._told is None or _news(own) != _news(self._told)
        if self._untold and self.context.multicast([pack_told(self._ring_seq, own)]):
            self._untold, self._told = False, own
        elif self._untold:
            self.context.want_token()

    def _saved(self, saved: Saved) -> None:
        """Our disk has got further."""
        self._unsent = saved
        self._flush()

    def _disk_changed(self) -> None:
        """It takes nothing, or something again."""
        self._show(DISK_KEY, self._saving.failure)
        self._tell()

    def _flush(self) -> None:
        saved, agreement = self._unsent, self._agreement
        if saved is None or not self._in_step:
            return
        known = (agreement.saved or {}).get(self.context.nodeid)
        if known is not None and saved[::2] == known[::2] and saved.position <= agreement.stored:
            self._unsent = None  # nobody waits for it
        elif self.context.multicast([pack_saved(self._ring_seq, *saved)]):
            self._unsent = None
        else:
            self.context.want_token()

    @property
    def wants_token(self) -> bool:
        """Something could not be said."""
        return self._in_step and (self._untold or self._unsent is not None)

    def token_passed(self) -> None:
        """There may be room."""
        if self.wants_token:
            self._flush()
            self._tell()

    # ------------------------------------------------------------- what they say

    def _hear(self, nodeid: int, message: bytes) -> None:
        if DURABLE_TOLD.unpack(message).ring_seq != self._ring_seq:
            return
        told = unpack_told(message)
        if self._in_step:
            self._note_time()
            self._agreement.hear_told(nodeid, told)
            if nodeid == self.context.nodeid:
                self._reassure(told)
            self._look_at_members()
            self._report()
        else:
            self._heard[nodeid] = told

    def _hear_saved(self, nodeid: int, message: bytes) -> None:
        _, _, ring_seq, number_seq, number_time, position, whole = _unpack_saved(message)
        if ring_seq != self._ring_seq or not self._in_step:
            return
        agreement = self._agreement
        before, known = agreement.stored, agreement.known
        number = _new(Number, (number_seq, number_time))
        agreement.hear_saved(nodeid, _new(Saved, (number, position, whole != 0)))
        if agreement.known and not known:
            self._known()
        if not self._saving.members_know:
            self._look_at_members()
        if agreement.stored > before:
            for owner in self._owners:
                owner.stored()

    def _look_at_members(self) -> None:
        if not self._saving.members_know and self._agreement.members_know:
            self._saving.members_have_saved()

    def _known(self) -> None:
        """Nobody can go on without this view."""
        view = self._agreement.view
        if view is not None and self.context.nodeid in view.members and not self._unbroken:
            self._unbroken, self._off = self.context.quorate, NOBODY

    def _renewed(self, view: View, resumes: bool) -> None:
        """There is another view.  resumes: for some time there was none."""
        self._forced = False
        self._unbroken &= self.context.nodeid in view.members  # its members would not wait for this node
        self._saving.begin(view, self._agreement.position)
        if resumes:
            self._take_off_the_wait()
            for owner in self._owners:
                owner.went_on()

    @property
    def _awaited(self) -> str:
        """Nodes that may have something newer."""
        if not self._agreement.waits:
            return ""
        return " ".join(map(str, sorted(self._agreement.awaited))) or OTHERS

    def _report(self) -> None:
        """What operators have to know."""
        agreement, nodes = self._agreement, self._awaited
        self._show(AWAITED_KEY, nodes)
        if nodes:
            said = (
                f"Durable state waits for {in_words(nodes)}, which may have a newer one."
                " If that is gone for good: aisexec-state go-on"
            )
        elif agreement.mute and agreement.wanted:
            mute = in_words(" ".join(map(str, sorted(agreement.mute))))
            said = (
                f"Durable state waits until {mute} can have it: the version there is older, or no quorum"
                " provider is configured"
            )
        else:
            said = ""
        if said and said != self._said_last:
            self.context.log(LOG_WARNING, said)
        elif self._said_last and agreement.view is not None:
            self.context.log(LOG_NOTICE, "Durable state goes on")
        if said or agreement.view is not None:
            self._said_last = said

    # ------------------------------------------------------------- synchronisation

    def configuration(self, change: Configuration) -> None:
        """From the transitional one on members may get different messages."""
        self._note_time()
        self._in_step = self._forced = False
        self._saving.stop()

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        """All tell what they bring along."""
        self._ring_seq = ring_id.seq
        self._heard, self._said, self._unsent, self._told = {}, False, None, None
        self._off -= set(members)
        self._take_off_the_wait()

    def sync_process(self) -> bool:
        """Say it."""
        own = self._own()
        if not self._said and self.context.multicast([pack_told(self._ring_seq, own)]):
            self._said, self._told = True, own
        return self._said

    def sync_activate(self) -> None:
        """Services behind this one need to know whose state counts."""
        position = max((told.standing.position for told in self._heard.values()), default=0)
        present = frozenset(self.context.members)
        mute = self.context.aisexec_members - self._heard.keys()
        self._agreement = Agreement(self._ring_seq, present, self._heard, position, self._renewed, mute)
        verdict = self._agreement.judge()
        self._agreement.sources, self._agreement.awaited = verdict.sources, verdict.awaited
        if not self.is_source:
            self._saving.replaced(position)

    def synchronised(self) -> None:
        """Now changes are the same everywhere."""
        self._in_step = True
        self._agreement.consider()
        self._report()
        self._tell()
        if self._leaves:
            self.leaving()  # who is in the ring again counts as being there


def _news(told: Told) -> Told:
    """What others have to be told when it is another."""
    standing = Standing(unbroken=told.standing.unbroken, off=told.standing.off)
    return told._replace(standing=standing, time=0)
