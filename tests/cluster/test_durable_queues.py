"""All nodes are killed at once while clients send to a durable queue and read from it."""

from __future__ import annotations

import signal
import threading

from libais import msg
from libais.errors import CsException
from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.wait import wait_until

READ = 20
CONFIGURATION = "msg {\n    removal: first\n}\n"


def connect(node: Node) -> msg.Handle:
    """Connect with a timeout long enough for durable state to become available."""
    with inside(node):
        return msg.Handle(retry_for=2 * TIMEOUT)


class Sender(threading.Thread):
    """A thread that sends consecutive numbers until its node dies."""

    def __init__(self, messages: msg.Handle) -> None:
        super().__init__(daemon=True)
        self._messages = messages
        self.sent = 0

    def run(self) -> None:
        try:
            while True:
                self._messages.send("orders", b"%d" % self.sent)
                self.sent += 1
        except CsException:
            self._messages.close()


def test_sent_messages_survive_and_read_messages_do_not_return(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", Settings(totem={"token": 1000, "token_coefficient": 0}, extra=CONFIGURATION))
    cluster.start()
    messages, sender = connect(cluster[1]), Sender(connect(cluster[2]))
    queue = messages.open("orders", create=True, persistent=True, durable=True)
    sender.start()
    with inside(cluster[1]):
        assert [int(queue.get(TIMEOUT).data) for _ in range(READ)] == list(range(READ))
    wait_until(lambda: sender.sent > 3 * READ, TIMEOUT, "it sends")
    for node in cluster.nodes.values():
        node.signal(signal.SIGKILL)
    for node in cluster.nodes.values():
        node.wait()
    sender.join(TIMEOUT)
    for nodeid in (3, 1, 2):
        cluster[nodeid].start()
    with connect(cluster[3]) as others, others.open("orders") as again, inside(cluster[3]):
        left = [int(again.get(TIMEOUT).data) for _ in range(sender.sent - READ)]
        assert left == list(range(READ, sender.sent))
