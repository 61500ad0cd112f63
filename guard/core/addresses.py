"""A virtual IP. It is released when the kernel no longer lists it on the device to which it was added."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import ClassVar

from aisexec_guard.core.effects import AssignAddress, ProbeAddress, WithdrawAddress
from aisexec_guard.core.events import AddressConflict, AddressProbed, AddressSeen
from aisexec_guard.core.resource import (
    ABSENT,
    ACQUIRING,
    FROZEN,
    HELD,
    LEASE_POLL_INTERVAL,
    RELEASING,
    STUCK,
    Acquire,
    Context,
    Rank,
    Release,
    Resource,
    Resume,
    Row,
    Suspend,
    Table,
    Timeout,
    Upgraded,
    ignore,
)
from aisexec_guard.protocol import UNKNOWN_STATUS, Addressed, Ended


@dataclass(slots=True, eq=False)
class Address(Resource):
    address: str = ""
    device: str = ""
    probes: bool = True
    interface: int = 0
    """The index of the device to which the address has been added, or 0 if it has not been added."""
    number: int = 0
    is_answered: bool = True
    unseen: int = 0
    """The effects that AddressSeen has not answered yet. Only the last answer shows the present state."""

    @property
    def rank(self) -> Rank:
        return Rank.FIRST

    @property
    def ends_at_once(self) -> bool:
        return True

    def _acquire(self, context: Context, event: Acquire) -> None:
        self.number, _, self.address, self.device, self.probes = event.request
        self.state = ACQUIRING
        self.is_answered = False
        self._probe(context)

    def _acquire_again(self, context: Context, event: Acquire) -> None:
        is_held = self.state is HELD and event.request.address == self.address
        if is_held:
            self.number = event.request.number
        context.send(Addressed(event.request.number, "" if is_held else f"{self.address} is not removed yet"))

    def _answer(self, context: Context, problem: str, *, lacks_device: bool = False) -> None:
        if not self.is_answered:
            self.is_answered = True
            context.answer(Addressed(self.number, problem, lacks_device))
        elif problem:
            context.report_end(self.component, Ended(self.number, UNKNOWN_STATUS, problem))

    def _probe(self, context: Context, event: object = None) -> None:
        context.emit(ProbeAddress(self.id, self.address, self.device, self.probes))

    def _on_probed(self, context: Context, event: AddressProbed) -> None:
        if event.problem:
            self.state = ABSENT
            self._answer(context, event.problem, lacks_device=event.lacks_device)
        elif context.now >= context.lease:
            context.set_deadline(self, context.now + LEASE_POLL_INTERVAL)
        else:
            self.interface = event.interface
            context.is_dirty = True
            self._assign(context)

    def _assign(self, context: Context, event: object = None) -> None:
        assert context.now < context.lease
        self.state = HELD
        self.unseen += 1
        context.emit(AssignAddress(self.id, self.address, self.device, self.probes, self.interface))

    def _on_upgraded(self, context: Context, event: Upgraded) -> None:
        if context.now < context.lease:
            self._assign(context)
        else:
            self._answer(context, "the lease lapsed while the guard was upgraded")
            self._release(context)

    def _withdraw(self, context: Context) -> None:
        self.unseen += 1
        context.emit(WithdrawAddress(self.id, self.address, self.interface))

    def _is_latest(self, context: Context, event: AddressSeen) -> bool:
        self.unseen -= not event.has_moved
        assert self.unseen >= 0
        if event.interface and event.interface != self.interface:
            self.interface = event.interface
            context.is_dirty = True
        return not self.unseen and not event.has_moved

    def _on_seen_while_held(self, context: Context, event: AddressSeen) -> None:
        if self._is_latest(context, event):
            self._answer(context, event.problem)
            if event.problem:
                self._release(context)

    def _on_conflict(self, context: Context, event: AddressConflict) -> None:
        if event.is_lost:
            self._answer(context, event.problem)
            self._release(context)
        else:
            context.log(f"{event.problem}; this node keeps the address, so remove it from the other host")

    def _freeze(self, context: Context, event: Suspend) -> None:
        self.state = FROZEN
        self._withdraw(context)

    def _on_seen_while_frozen(self, context: Context, event: AddressSeen) -> None:
        if self._is_latest(context, event) and (event.interface or event.problem):
            self.fail(context, event.problem or f"{self.address} is still assigned")

    def _release(self, context: Context, event: object = None) -> None:
        self.state = RELEASING
        self.deadline = inf
        if not self.is_answered:
            self._answer(context, f"adding {self.address} was cancelled")
        self._withdraw(context)

    def _on_seen_while_releasing(self, context: Context, event: AddressSeen) -> None:
        if not self._is_latest(context, event):
            return
        if event.interface or event.problem:
            self.fail(context, event.problem or f"{self.address} is still assigned")
        else:
            self.state = ABSENT
            context.is_dirty = True

    _ENDING: ClassVar[Row] = {
        Acquire: _acquire_again, AddressSeen: _on_seen_while_releasing, AddressProbed: ignore,
        AddressConflict: ignore, Suspend: ignore,
    }  # fmt: skip
    TABLE: ClassVar[Table] = {
        ABSENT: {Acquire: _acquire},
        ACQUIRING: {
            Acquire: _acquire_again, AddressProbed: _on_probed, Timeout: _probe, Release: _release,
            Suspend: ignore,
        },
        HELD: {
            Acquire: _acquire_again, AddressSeen: _on_seen_while_held, AddressConflict: _on_conflict,
            AddressProbed: ignore, Timeout: ignore, Release: _release, Suspend: _freeze,
            Upgraded: _on_upgraded,
        },
        FROZEN: {
            AddressSeen: _on_seen_while_frozen, AddressConflict: _on_conflict, AddressProbed: ignore,
            Release: _release, Resume: _assign,
        },
        RELEASING: {**_ENDING, Release: ignore},
        STUCK: {**_ENDING, Release: _release},
    }  # fmt: skip
