"""The role of a unit's replica, as this node knows it."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

from aisexec.services.base.service import Context
from aisexec.totem.types import LOG_ERR

PROMOTED_SUFFIX: Final = "+"
"""The suffix that is appended to a component's key while the component is a promoted replica.

The guard stores the key and returns it to a restarted daemon, which thus learns the replica's role.
"""


class Role(Enum):
    """In every role but the first, the replica may accept writes."""

    UNPROMOTED = auto()
    PROMOTING = auto()
    """From the decision to promote until the end of the action."""
    PROMOTION_FAILED = auto()
    PRIMARY = auto()
    ANNOUNCING_DEMOTION = auto()
    DEMOTING = auto()
    """The demote action runs. All replicas have had their notifications."""
    CONFIRMING_DEMOTION = auto()
    DEMOTION_FAILED = auto()
    """The notification post-demote is pending, and follows the stop."""
    OUT_OF_REACH = auto()
    """The agent does not find an inherited primary with the new parameters, so only its stop can end it."""


class Change(Enum):
    """What can happen to a replica's role."""

    BEGIN_PROMOTION = auto()
    BEGIN_DEMOTION = auto()
    ACTION_BEGAN = auto()
    ACTION_ENDED = auto()
    ACTION_SKIPPED = auto()
    SUCCEEDED = auto()
    FAILED = auto()
    FOUND_PRIMARY = auto()
    """The guard or a monitor shows that the replica is, or may be, promoted."""
    FOUND_UNPROMOTED = auto()
    """A probe or a stop shows that the replica is not promoted, or the guard has stopped everything."""


TRANSITIONS: Final[Mapping[tuple[Role, Change], Role]] = {
    (Role.UNPROMOTED, Change.BEGIN_PROMOTION): Role.PROMOTING,
    (Role.PROMOTING, Change.SUCCEEDED): Role.PRIMARY,
    (Role.PROMOTING, Change.FAILED): Role.PROMOTION_FAILED,
    (Role.PRIMARY, Change.BEGIN_DEMOTION): Role.ANNOUNCING_DEMOTION,
    (Role.PROMOTION_FAILED, Change.BEGIN_DEMOTION): Role.ANNOUNCING_DEMOTION,
    (Role.DEMOTION_FAILED, Change.BEGIN_DEMOTION): Role.ANNOUNCING_DEMOTION,  # maintenance postponed the stop
    (Role.ANNOUNCING_DEMOTION, Change.ACTION_BEGAN): Role.DEMOTING,
    (Role.ANNOUNCING_DEMOTION, Change.ACTION_SKIPPED): Role.OUT_OF_REACH,
    (Role.DEMOTING, Change.ACTION_ENDED): Role.CONFIRMING_DEMOTION,
    (Role.CONFIRMING_DEMOTION, Change.SUCCEEDED): Role.UNPROMOTED,
    (Role.CONFIRMING_DEMOTION, Change.FAILED): Role.DEMOTION_FAILED,
    (Role.UNPROMOTED, Change.FOUND_PRIMARY): Role.PRIMARY,
    (Role.PRIMARY, Change.FOUND_PRIMARY): Role.PRIMARY,
    (Role.PROMOTION_FAILED, Change.FOUND_PRIMARY): Role.PROMOTION_FAILED,
    (Role.DEMOTION_FAILED, Change.FOUND_PRIMARY): Role.DEMOTION_FAILED,
    **{(role, Change.FOUND_UNPROMOTED): Role.UNPROMOTED for role in Role},
}


class ReplicaRole:
    """Only `apply` changes the role. Whether the replica runs is in the inventory, and is not copied here."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._state = Role.UNPROMOTED
        self._name = ""
        self.promotions = 0
        """The number of this daemon's promotions that have succeeded."""

    def apply(self, change: Change, name: str = "") -> None:
        """Move to the next role. `name` is the replica's, for the changes that end the role UNPROMOTED."""
        state = TRANSITIONS.get((self._state, change))
        if state is None:
            text = f"Ignoring {change.name} for {name or self._name}, which is {self._state.name}"
            self._context.log(LOG_ERR, f"{text}; please report this anomaly")
            return
        self.promotions += (self._state, state) == (Role.PROMOTING, Role.PRIMARY)
        self._state = state
        self._name = "" if state is Role.UNPROMOTED else name or self._name
        assert self._name or state is Role.UNPROMOTED, "a primary has a name"

    @property
    def name(self) -> str:
        """The replica's name in every role but UNPROMOTED, and otherwise an empty string."""
        return self._name

    @property
    def may_write(self) -> bool:
        """True if the replica may accept writes, even one that an earlier daemon has promoted."""
        return self._state is not Role.UNPROMOTED

    @property
    def can_be_demoted(self) -> bool:
        """True if a demotion may begin."""
        return (self._state, Change.BEGIN_DEMOTION) in TRANSITIONS

    @property
    def is_demoting(self) -> bool:
        """True while the demote action runs."""
        return self._state is Role.DEMOTING

    @property
    def is_post_demote_pending(self) -> bool:
        """True if the replicas are to be notified of the demotion once the stop has ended all writes."""
        return self._state in (Role.DEMOTION_FAILED, Role.OUT_OF_REACH)
