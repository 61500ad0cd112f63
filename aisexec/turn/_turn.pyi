from collections.abc import Callable, Sequence

from aisexec.diagnostics._timing import Timing
from aisexec.net._transport import FrameTransport
from aisexec.node.effects import WriteJournal
from aisexec.node.executive import Executive
from aisexec.turn._clients import Clients
from aisexec.turn._environment import Environment
from aisexec.turn.polling import ClientPolling
from aisexec.turn.runner import Collector

QUIET: int
"""The turn ended because nothing arrived, or it is time to return to the event loop."""
EFFECTS: int
"""The turn ended because there are effects other than frames and messages to clients."""
CLIENTS: int
"""The turn ended because clients need more than the fast path offers."""
TIMER: int
"""The turn ended because a timer has expired."""

class Turn:
    """Runs ordinary turns of the event loop back to back, until something needs the Python code.

    When nodes share CPUs, a token visit is dominated by cache misses, so the path from socket to socket and
    to the clients is compiled. While the token circulates, a turn blocks on the socket and returns to the
    event loop only periodically (aisexec.net.limits.TURN_MAX).
    """

    polled: bool
    """True if clients have been polled since the runner last cleared this flag."""
    flow_level: int
    """The flow control level last announced to clients. The runner sets it."""

    timer_at: float
    """When the loop's timer fires, or infinity if it is not armed."""

    def __init__(
        self,
        executive: Executive,
        transport: FrameTransport,
        clients: Clients,
        environment: Environment,
        timing: Timing,
        polling: ClientPolling,
        garbage: Collector,
        poll_journal: Callable[[], object],
        journal_descriptor: Callable[[], int],
        start_journal_write: Callable[[WriteJournal], object],
        arm_timer: Callable[[float], object],
    ) -> None:
        """Create the turn with its callbacks.

        `poll_journal` hands a finished journal write to the executive, and `start_journal_write` starts one.
        `journal_descriptor` returns a descriptor that is readable when the write has finished.
        `arm_timer(seconds)` schedules the next call of run(), replacing the one scheduled before.
        """

    @property
    def unfinished(self) -> bool:
        """True if received frames are waiting until the pending effects have been carried out."""
    def run(self) -> int:
        """Receive and process frames. Return why the turn ended: QUIET, EFFECTS, CLIENTS or TIMER."""
    def can_sleep_unchanged(self) -> bool:
        """Return can_sleep(), or False if the token has started or stopped circulating."""
    def can_sleep(self) -> bool:
        """Return whether no timer is due and no work is pending. If so, set the loop's timer."""
    def has_pending_effects(self) -> bool:
        """Return whether effects or frames may be pending, and make later events start a new batch."""
    def level_changed(self) -> bool:
        """Return whether the flow control level differs from the one announced to clients."""
    def set_timer(self) -> None:
        """Arm the loop's timer for the next deadline.

        While the token circulates and keeps postponing deadlines, the timer is left to fire early. On an idle
        ring it is moved, so that the node does not wake up needlessly.
        """
    def serve_clients(self) -> int:
        """Serve clients while the token is not circulating. Return CLIENTS if the server must take over.

        A single-node ring need not wait for a token, so a client's immediate next request is served without
        returning to the event loop.
        """

def send_frames(transport: FrameTransport, effects: Sequence[object], timing: Timing, backlog: int) -> int:
    """Send the frames at the start of `effects`, and return how many effects were consumed.

    Consecutive broadcasts are sent as one batch, together with the token that follows them.
    """
