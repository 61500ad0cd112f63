"""The clients that have registered as components on this node, and the callbacks that AMF sends them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from aisexec.services.base.service import Client, Context
from aisexec.services.failover.amf.drivers.csi import Csi, RoleDetails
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
class Registration:
    """The client that has registered a component."""

    client: Client
    callbacks: Callbacks
    proxy: str = ""
    """The name of the proxy component that made the registration, or an empty string."""

    @property
    def uses_readiness(self) -> bool:
        """True if the client uses the old A.01.01 API, which has a callback for the readiness state."""
        return bool(self.callbacks & Callbacks.READINESS_SET)


class Registry:
    """The registered components of this node, and their outstanding callbacks."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.registered: dict[str, Registration] = {}
        self.invocations: dict[int, int] = {}
        """The client that has to answer each outstanding callback, by invocation number."""
        self.quiescing: dict[int, int] = {}
        """Maps a QUIESCING callback's invocation number to the request number under which its unit waits.

        The wait ends when the component calls saAmfCSIQuiescingComplete.
        """
        self.on_proxied_stopped: Callable[[str], None] = lambda component: None
        """Called with a component's name after its proxy has stopped it. The component stays registered."""

    def registered_by(self, client: int) -> list[str]:
        """Return the components that a client has registered."""
        return [name for name, registration in self.registered.items() if registration.client.id == client]

    def proxied_by(self, proxy: str) -> list[str]:
        """Return the components that a proxy has registered."""
        return [name for name, registration in self.registered.items() if registration.proxy == proxy]

    def invoke(
        self, what: AmfNotice, component: str, invocation: int, *, key: str = "", state: int = 0
    ) -> bool:
        """Send a callback to a component. Return False if it is not registered."""
        registration = self.registered.get(component)
        if registration is None:
            return False
        self.invocations[invocation] = registration.client.id
        encoded = key.encode()
        notice = AmfComponentNotice(
            id=what,
            size=AMF_COMPONENT_NOTICE.size,
            error=CsError.OK,
            invocation=invocation,
            state=state,
            key=AmfKey(encoded, len(encoded)),
            component=_name(component),
        )
        self._context.event_at_once(registration.client.id, AMF_COMPONENT_NOTICE.pack(notice))
        return True

    def set_role(self, csi: Csi, role: HaState, details: RoleDetails, invocation: int) -> bool:
        """Send the CSI set callback. Return False if the component is not registered."""
        attributes = csi.part.attributes
        return self._send_csi(AmfNotice.CSI_SET, csi, role, details, invocation, attributes)

    def remove_role(self, csi: Csi, invocation: int) -> bool:
        """Send the CSI remove callback. Return False if the component is not registered."""
        details = RoleDetails(CsiFlag.TARGET_ONE, 0, 0, "")
        return self._send_csi(AmfNotice.CSI_REMOVE, csi, HaState.NONE, details, invocation, ())

    def _send_csi(
        self,
        what: AmfNotice,
        csi: Csi,
        role: HaState,
        details: RoleDetails,
        invocation: int,
        attributes: tuple[tuple[str, str], ...],
    ) -> bool:
        registration = self.registered.get(csi.component.name)
        if registration is None:
            return False
        self.invocations[invocation] = registration.client.id
        packed = pack_attributes(attributes)
        notice = AmfCsiNotice(
            id=what,
            size=AMF_CSI_NOTICE.size + len(packed),
            error=CsError.OK,
            invocation=invocation,
            role=role,
            flags=details.flags,
            transition=details.transition,
            rank=details.rank,
            attributes=len(attributes),
            component=_name(csi.component.name),
            csi=_name(csi.part.name),
            active=_name(details.active),
        )
        self._context.event_at_once(registration.client.id, AMF_CSI_NOTICE.pack(notice), packed)
        return True


def _name(name: str) -> SaName:
    return pack_name(name.encode("utf-8", "surrogateescape")[:256])

