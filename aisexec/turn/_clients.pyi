from aisexec.node.executive import Executive
from aisexec.turn._environment import Environment
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.server.server import Server

class Clients:
    """The compiled fast path for clients: takes their multicast requests and announces their events.

    It does what `ipc.server.server.Server.poll` and `flush` do, for connections in their normal state. All
    other cases are left to the server, together with the requests already read (`Connection.held`).
    """

    def __init__(self, executive: Executive, server: Server, environment: Environment) -> None: ...
    def poll(self, now: float) -> tuple[int, bool]:
        """Take the pending requests. Return their number, and whether the server must poll as well.

        This and the following methods are for tests; `aisexec.turn._turn` calls the C methods.
        """
    def listen(self, seconds: float) -> bool:
        """Wait for a request that is not just a local query, answering queries meanwhile."""
    def resume(self) -> None:
        """Resume the clients that wait for space in the send queue, as `Server.resume` does."""
    def send(self, batch: EventBatch) -> None:
        """Write the events to the clients' rings and notify the clients."""
