from collections.abc import Callable

from aisexec.journal.steps import Step
from aisexec.node.effects import ExecutiveEffect, WriteJournal
from aisexec.node.sync import Sync
from aisexec.services._multicasts import Multicasts
from aisexec.services.base import Client, Service
from aisexec.totem.core import Core
from aisexec_ipc._event_batch import Batches
from aisexec_ipc.layout import Buffer

class SyncState:
    """The part of `sync.Sync` that others ask for."""

    running: bool
    """Services are not in step."""

class NodeState(Batches):
    """The part of `executive.Executive` that the loop's compiled turn reads and writes."""

    now: float
    effects: list[ExecutiveEffect]
    """Of services, and of the ring those that came before them; see Executive.take_effects()."""
    held: list[ExecutiveEffect] | None
    """Events for programs, from a configuration change on until all services are in step."""
    clients: dict[int, tuple[Client, Service]]
    alarm_at: float
    """When a service's first timer is due."""
    sync: Sync
    core: Core
    multicasts: Multicasts
    next_journal_step: Callable[[], Step | None] | None
    """To be asked, once, when what has come has been delivered."""

    def next_timer(self) -> float | None:
        """When handle_timer() is wanted."""
    def respond(self, client: int, message: bytes) -> None:
        """Effect Respond."""
    def tell(self, client: int, parts: tuple[Buffer, ...]) -> None:
        """Effect Event; a short one in a batch, which the compiled turn carries out by itself."""
    def take_client_effects(self) -> list[ExecutiveEffect]:
        """What services have left behind, for who has seen that it is all for clients."""
    def take_journal_step(self) -> WriteJournal | None:
        """What `next_journal_step` wants."""
    def collect(self) -> None:
        """Behind the effects so far, take over those that the ring has made."""
