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
"""Nothing has come, or nothing is left to do and it is time to look at everything else."""
EFFECTS: int
"""There are effects other than frames and what is for clients."""
CLIENTS: int
"""Clients want more than ordinary requests taken and events announced."""
TIMER: int
"""A deadline is over."""

class Turn:
    """Ordinary turns of the loop, one after the other, until something else is the matter.

    A visit of the token on a ring of nodes that share processors is mostly spent on what others have thrown
    out of the caches, so the way from the socket to the socket and to the clients is compiled.  While the
    token goes round, a turn waits for it in the socket, and goes back to the loop, with its watchers and
    timers, from time to time (aisexec.net.limits.TURN_MAX).
    """

    polled: bool
    """Clients have been looked at since this was last set to False."""
    flow_level: int
    """What clients have been told last; for the driver to write."""

    timer_at: float
    """When the loop's timer goes off; infinity when it has."""

    def __init__(
        self,
        executive: Executive,
        transport: FrameTransport,
        clients: Clients,
        environment: Environment,
        timing: Timing,
        polling: ClientPolling,
        garbage: Collector,
        look_beside: Callable[[], object],
        begin_beside: Callable[[WriteJournal], object],
        arm_timer: Callable[[float], object],
    ) -> None:
        """look_beside: hands in what is done beside the loop, see Environment.

        begin_beside: has something done there.
        arm_timer: has run() called after so many seconds, and not when it was to be before.
        """

    @property
    def unfinished(self) -> bool:
        """Frames that have been received wait until the effects left behind have been carried out."""
    def run(self) -> int:
        """Something can be received; says why it has ended."""
    def was_all(self) -> bool:
        """The token goes round, or rests, as before, and is_all()."""
    def is_all(self) -> bool:
        """Nothing is due, and nothing waits for somebody to ask for the token; the timer is set."""
    def left_something(self) -> bool:
        """There may be effects, or frames to be handled; events that follow begin a new batch."""
    def level_changed(self) -> bool:
        """Clients are to be stopped, or let go on."""
    def set_timer(self) -> None:
        """While the token goes round, which puts deadlines off, the timer may go off too early.

        A node that rests is not woken up for nothing.
        """
    def serve_clients(self) -> int:
        """Clients call while no token goes round; CLIENTS when there is more to it than ordinary requests.

        A ring of one has no token to wait for: who asks at once again is served without the loop.
        """

def send_frames(transport: FrameTransport, effects: Sequence[object], timing: Timing, backlog: int) -> int:
    """Send the frames that come first among the effects; how many effects these are.

    Frames for all that follow each other go together, and the token behind them with them.
    """
