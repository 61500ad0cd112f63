"""The stages through which the ledger goes in one ring."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final


class Stage(Enum):
    """Each ring begins in the first stage. No event leads back from the last three."""

    SYNCHRONISING = auto()
    EARLY_TERM = auto()
    """The services still synchronise, and a term renews the leases."""
    EARLY_TERM_ENDED = auto()
    """The services still synchronise, and the ring gets no second early term."""
    OPENING = auto()
    """The services have synchronised, and the coordinator has yet to open or end the early term."""
    DECIDING = auto()
    """The services have synchronised, and the coordinator has yet to announce whether the ring has a term."""
    TERM = auto()
    NO_TERM = auto()
    BROKEN_WHILE_SYNCHRONISING = auto()
    BROKEN_AFTER_EARLY_TERM = auto()
    """The services have not synchronised, but this node is a witness of the ring's early term."""
    BROKEN = auto()
    """The ring has broken after the services had synchronised."""


class Event(Enum):
    """What can happen to a ring. The first three are the deliveries of the coordinator's messages."""

    EARLY_TERM_BEGAN = auto()
    TERM_OPENED = auto()
    TERM_ENDED = auto()
    SYNCHRONISED = auto()
    RING_BROKE = auto()
    """The configuration has changed, or the daemon has handed its memory over to its successor."""


TRANSITIONS: Final[Mapping[tuple[Stage, Event], Stage]] = {
    (Stage.SYNCHRONISING, Event.EARLY_TERM_BEGAN): Stage.EARLY_TERM,
    (Stage.SYNCHRONISING, Event.SYNCHRONISED): Stage.DECIDING,
    (Stage.SYNCHRONISING, Event.RING_BROKE): Stage.BROKEN_WHILE_SYNCHRONISING,
    (Stage.EARLY_TERM, Event.TERM_ENDED): Stage.EARLY_TERM_ENDED,
    (Stage.EARLY_TERM, Event.SYNCHRONISED): Stage.OPENING,
    (Stage.EARLY_TERM, Event.RING_BROKE): Stage.BROKEN_AFTER_EARLY_TERM,
    (Stage.EARLY_TERM_ENDED, Event.SYNCHRONISED): Stage.DECIDING,
    (Stage.EARLY_TERM_ENDED, Event.RING_BROKE): Stage.BROKEN_AFTER_EARLY_TERM,
    (Stage.OPENING, Event.TERM_OPENED): Stage.TERM,
    (Stage.OPENING, Event.TERM_ENDED): Stage.NO_TERM,
    (Stage.OPENING, Event.RING_BROKE): Stage.BROKEN,
    (Stage.DECIDING, Event.TERM_OPENED): Stage.TERM,
    (Stage.DECIDING, Event.TERM_ENDED): Stage.NO_TERM,
    (Stage.DECIDING, Event.RING_BROKE): Stage.BROKEN,
    (Stage.TERM, Event.TERM_ENDED): Stage.NO_TERM,
    (Stage.TERM, Event.RING_BROKE): Stage.BROKEN,
    (Stage.NO_TERM, Event.TERM_OPENED): Stage.TERM,
    (Stage.NO_TERM, Event.RING_BROKE): Stage.BROKEN,
    (Stage.BROKEN_WHILE_SYNCHRONISING, Event.EARLY_TERM_BEGAN): Stage.BROKEN_AFTER_EARLY_TERM,
    (Stage.BROKEN_WHILE_SYNCHRONISING, Event.SYNCHRONISED): Stage.BROKEN,
    (Stage.BROKEN_AFTER_EARLY_TERM, Event.SYNCHRONISED): Stage.BROKEN,
}
"""Any other event leaves the stage as it is. A broken ring, for example, still delivers `BeginTerm`."""

_WITHOUT_AGREEMENT: Final = Stage.SYNCHRONISING, Stage.BROKEN_WHILE_SYNCHRONISING
_SYNCHRONISED: Final = Stage.TERM, Stage.NO_TERM, Stage.DECIDING, Stage.OPENING, Stage.BROKEN
_EARLY: Final = Stage.EARLY_TERM, Stage.OPENING
_DECIDED: Final = Stage.TERM, Stage.NO_TERM
_COORDINATED: Final = *_DECIDED, *_EARLY, Stage.DECIDING
_BROKEN: Final = Stage.BROKEN_WHILE_SYNCHRONISING, Stage.BROKEN_AFTER_EARLY_TERM, Stage.BROKEN


class RingStage:
    """The stage of one ring on this node. Only `apply` changes it."""

    def __init__(self) -> None:
        self._stage = Stage.SYNCHRONISING
        self._is_proposing = False
        """True while a message that this node has sent as the coordinator is in flight, in any stage."""

    def __repr__(self) -> str:
        return f"<RingStage {self._stage.name}>"

    def apply(self, event: Event) -> None:
        """Move to the next stage."""
        self._stage = TRANSITIONS.get((self._stage, event), self._stage)

    def on_proposal_sent(self) -> None:
        assert self.may_propose, "the coordinator has at most one message in flight"
        self._is_proposing = True

    def on_proposal_delivered(self) -> None:
        self._is_proposing = False

    @property
    def may_propose(self) -> bool:
        """True if the coordinator may send a message that begins, opens, changes or ends a term."""
        return self._stage in _COORDINATED and not self._is_proposing

    @property
    def has_agreed(self) -> bool:
        """True once all hellos are in and the members exchange the ledger's other messages."""
        return self._stage not in _WITHOUT_AGREEMENT

    @property
    def is_synchronised(self) -> bool:
        """True once the services have synchronised, even if the ring has broken since."""
        return self._stage in _SYNCHRONISED

    @property
    def has_early_term(self) -> bool:
        """True while the ring has a term that only renews leases."""
        return self._stage in _EARLY

    @property
    def has_term(self) -> bool:
        """True while the ring has an open term. An early term does not count."""
        return self._stage is Stage.TERM

    @property
    def is_decided(self) -> bool:
        """True once the synchronised ring has learned whether it has a term, and until the ring breaks."""
        return self._stage in _DECIDED

    @property
    def is_broken(self) -> bool:
        """True from a configuration change until the next ring begins to synchronise."""
        return self._stage in _BROKEN
