from collections.abc import Callable

from aisexec.journal.steps import Step
from aisexec.node.effects import ExecutiveEffect, WriteJournal
from aisexec.node.sync import Sync
from aisexec.services._multicasts import Multicasts
from aisexec.services.base.service import Client, Service
from aisexec.totem.core import Core
from aisexec_ipc._event_batch import Batches
from aisexec_ipc.layout import Buffer

class SyncState:
    """The fields of `sync.Sync` that compiled code reads."""

    running: bool
    """True while the services are being synchronised."""

class NodeState(Batches):
    """The fields of `executive.Executive` that the compiled event loop reads and writes."""

    now: float
    effects: list[ExecutiveEffect]
    """The pending effects of the services, and the earlier ones of Totem. See `Executive.take_effects`."""
    held: list[ExecutiveEffect] | None
    """Client events that are held back from a configuration change until synchronisation completes."""
    clients: dict[int, tuple[Client, Service]]
    alarm_at: float
    """The time at which the next timer of a service is due."""
    sync: Sync
    core: Core
    multicasts: Multicasts
    next_journal_step: Callable[[], Step | None] | None
    """A callback that is called once, after all received messages have been delivered."""
    expected_requests: int
    """The calls of `Context.expect_request` since the turn last reset this count."""
    must_pace_clients: bool
    """True if `Context.pace_clients` has been called since then."""

    def next_timer(self) -> float | None:
        """Return the time at which `handle_timer` must be called next."""
    def respond(self, client: int, message: bytes | tuple[Buffer, ...]) -> None:
        """Emit a `Respond` effect."""
    def tell(self, client: int, parts: tuple[Buffer, ...]) -> None:
        """Emit an event for a client. A short one goes into a batch, which the compiled loop writes itself.
        """
    def take_client_effects(self) -> list[ExecutiveEffect]:
        """Take the pending effects. The caller has checked that all of them are for clients."""
    def take_journal_step(self) -> WriteJournal | None:
        """Call `next_journal_step`, and return the write that it asks for."""
    def collect(self) -> None:
        """Move Totem's new effects to the end of `effects`."""
