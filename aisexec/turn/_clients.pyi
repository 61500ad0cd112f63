from aisexec.node.executive import Executive
from aisexec.turn._environment import Environment
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.server.server import Server

class Clients:
    """What clients mostly want of an executive whose token goes round: multicasts taken, events announced.

    Does what `ipc.server.server.Server.poll` and `flush` do for clients with which nothing else is wrong;
    everybody else is left to the server, with what has been read already (`Connection.held`).
    """

    def __init__(self, executive: Executive, server: Server, environment: Environment) -> None: ...
    def poll(self, now: float) -> tuple[int, bool]:
        """Take the requests that are there; how many, and whether the server has to look for more.

        For tests, like the following; `aisexec.turn._turn` calls what is below at C level.
        """
    def listen(self, seconds: float) -> bool:
        """Wait until somebody says more than a question; questions are answered meanwhile."""
    def resume(self) -> None:
        """There may be room for those who wait: as `Server.resume`."""
    def send(self, batch: EventBatch) -> None:
        """Write the events and announce them."""
