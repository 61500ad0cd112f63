"""Programs of this node that have registered as components, and what they are asked."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from aisexec.services.amf.roles import Change, Task
from aisexec.services.base import Client, Context
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import (
    AMF_COMPONENT_NOTICE,
    AMF_CSI_NOTICE,
    AmfComponentNotice,
    AmfCsiNotice,
    AmfKey,
    AmfNotice,
    Callbacks,
    CsiFlag,
    HaState,
    pack_attributes,
)
from aisexec_ipc.layouts.sa import SaName, pack_name


@dataclass(slots=True)
class Participant:
    """A component's program."""

    client: Client
    callbacks: Callbacks
    proxy: str = ""
    """The component whose program speaks for this one."""

    @property
    def is_told_readiness(self) -> bool:
        """As programs of A.01.01 are."""
        return bool(self.callbacks & Callbacks.READINESS_SET)


class Participants:
    """By their components' names."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.registered: dict[str, Participant] = {}
        self.invocations: dict[int, int] = {}
        """Clients that owe an answer, by the invocation."""
        self.finishing: dict[int, int] = {}
        """Who was told to finish its work, by that invocation, and the number of what waits for the end."""
        self.ended: Callable[[str], None] = lambda component: None
        """Its proxy has ended it; it stays registered."""

    def of(self, client: int) -> list[str]:
        """Components that a program has registered."""
        return [name for name, participant in self.registered.items() if participant.client.id == client]

    def behind(self, proxy: str) -> list[str]:
        """Components that are registered with it."""
        return [name for name, participant in self.registered.items() if participant.proxy == proxy]

    def ask(
        self, what: AmfNotice, component: str, invocation: int, *, key: str = "", state: int = 0
    ) -> bool:
        """A callback with an invocation; False when nobody is there."""
        participant = self.registered.get(component)
        if participant is None:
            return False
        self.invocations[invocation] = participant.client.id
        said = key.encode()
        notice = AmfComponentNotice(
            id=what,
            size=AMF_COMPONENT_NOTICE.size,
            error=CsError.OK,
            invocation=invocation,
            state=state,
            key=AmfKey(said, len(said)),
            component=_name(component),
        )
        self._context.event_at_once(participant.client.id, AMF_COMPONENT_NOTICE.pack(notice))
        return True

    def set_role(self, task: Task, role: HaState, change: Change, invocation: int) -> bool:
        """CSI_SET."""
        attributes = task.part.attributes
        return self._tell(AmfNotice.CSI_SET, task, role, change, invocation, attributes)

    def remove_role(self, task: Task, invocation: int) -> bool:
        """CSI_REMOVE."""
        change = Change(CsiFlag.TARGET_ONE, 0, 0, "")
        return self._tell(AmfNotice.CSI_REMOVE, task, HaState.NONE, change, invocation, ())

    def _tell(
        self,
        what: AmfNotice,
        task: Task,
        role: HaState,
        change: Change,
        invocation: int,
        attributes: tuple[tuple[str, str], ...],
    ) -> bool:
        participant = self.registered.get(task.component.name)
        if participant is None:
            return False
        self.invocations[invocation] = participant.client.id
        packed = pack_attributes(attributes)
        notice = AmfCsiNotice(
            id=what,
            size=AMF_CSI_NOTICE.size + len(packed),
            error=CsError.OK,
            invocation=invocation,
            role=role,
            flags=change.flags,
            transition=change.transition,
            rank=change.rank,
            attributes=len(attributes),
            component=_name(task.component.name),
            csi=_name(task.part.name),
            active=_name(change.active),
        )
        self._context.event_at_once(participant.client.id, AMF_CSI_NOTICE.pack(notice), packed)
        return True


def _name(name: str) -> SaName:
    return pack_name(name.encode("utf-8", "surrogateescape")[:256])

