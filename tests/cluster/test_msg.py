"""The message service on a real ring, through the Python library and `aisctl queue`."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator

import pytest

from libais import errors, msg
from tests.conftest import NewCluster
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.forking import AISCTL
from tests.harness.inside import bound_to, inside
from tests.harness.node import TIMEOUT, Node
from tests.harness.programs import compiled
from tests.harness.wait import wait_until

FAST = Settings(totem={"token": 1000, "token_coefficient": 0})
KILLED = """\
import os, signal, sys
from libais import msg
with msg.Handle(retry_for=30) as messages, messages.open("q") as queue:
    print(queue.get().data.decode(), flush=True)
    os.kill(os.getpid(), signal.SIGKILL)
"""

INTERRUPTED = """\
import random
import gevent
from aisexec_ipc.waiting import GeventWaiter
from libais import msg
with msg.Handle(waiter=GeventWaiter(), retry_for=30) as messages, messages.open("q") as queue:
    while True:
        try:
            with gevent.Timeout(random.choice((0.001, 0.002, 0.004, 1))):
                print(queue.get().data.decode(), flush=True)
        except gevent.Timeout:
            pass
"""


@pytest.fixture
def handles(ring: Cluster) -> Iterator[list[msg.Handle]]:
    """Connect to each node, and afterwards delete the queues and groups that the test leaves."""
    opened = [connect(ring[nodeid]) for nodeid in (1, 2, 3)]
    yield opened
    for group in opened[2].groups():
        opened[2].group_delete(group.name)
    for queue in opened[2].queues():
        opened[2].unlink(queue.name)
    for handle in opened:
        handle.close()


def run(node: Node, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = ["ip", "netns", "exec", node.host.name, AISCTL, "queue", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)


def connect(node: Node) -> msg.Handle:
    with inside(node):
        return bound_to(node, msg.Handle(retry_for=TIMEOUT))


def wait_known(name: bytes, *handles: msg.Handle) -> None:
    """Wait until these nodes know a queue that another has created. They refuse messages until then."""
    wait_until(
        lambda: all(name in [queue.name for queue in handle.queues()] for handle in handles),
        TIMEOUT,
        f"the queue {name!r}",
    )


class Sender(threading.Thread):
    """A thread that sends consecutive numbers from a node until it is stopped."""

    def __init__(self, node: Node) -> None:
        super().__init__(daemon=True)
        self.name_ = node.nodeid
        self.messages = connect(node)
        wait_known(b"q", self.messages)
        self.sent = 0
        self.stopping = False
        self.start()

    def run(self) -> None:
        while not self.stopping:
            self.messages.send("q", b"%d" % self.sent, type=self.name_)
            self.sent += 1
            time.sleep(0.002)

    def stop(self) -> None:
        self.stopping = True
        self.join(TIMEOUT)
        self.messages.close()


class Reader(threading.Thread):
    """A thread that reads messages on a node until its queue is closed."""

    def __init__(self, node: Node, queue: msg.Queue, handle: Callable[[msg.Message], object]) -> None:
        super().__init__(daemon=True)
        self.node, self.queue, self.handle = node, queue, handle
        self.start()

    def run(self) -> None:
        with inside(self.node), contextlib.suppress(errors.LibraryError):  # raised when the node is killed
            for message in self.queue:
                self.handle(message)


def try_cancel(queue: msg.Queue) -> bool:
    """Cancel the calls that wait on a queue, and return whether there were any."""
    try:
        queue.cancel()
    except errors.NotExistError:
        return False
    return True


def rest_of(queue: msg.Queue) -> Iterator[msg.Message]:
    """Yield the messages that are queued now."""
    with contextlib.suppress(errors.TimedOutError):
        while True:
            yield queue.get(0)


def test_messages_are_read_once_in_priority_order(handles: list[msg.Handle]) -> None:
    one, two, three = handles
    with two.open("q", create=True) as queue:
        wait_known(b"q", one, three)
        for number in range(10):
            handles[number % 3].send("q", b"%d" % number, priority=3 if number % 2 else 1, type=number)
        found = [queue.get(TIMEOUT) for _ in range(10)]
        assert [message.type for message in found] == [0, 2, 4, 6, 8, 1, 3, 5, 7, 9]
        assert [message.data for message in found[:2]] == [b"0", b"2"]
        assert len({message.id for message in found}) == 10
        with pytest.raises(errors.TimedOutError):
            queue.get(0)
        with pytest.raises(errors.BusyError):
            three.open("q")
        for _ in range(16):
            one.send("q", bytes(1_000_000))
        with pytest.raises(errors.QueueFullError):
            one.send("q", b"one more")
        assert len(queue.get(0).data) == 1_000_000


def test_next_reader_continues_after_a_killed_reader(ring: Cluster, handles: list[msg.Handle]) -> None:
    one, two, _ = handles
    two.open("q", create=True).close()
    wait_known(b"q", one)
    for text in (b"first", b"second", b"third"):
        one.send("q", text)
    node = ring[3]
    command = ["ip", "netns", "exec", node.host.name, sys.executable, "-c", KILLED]
    assert subprocess.run(command, stdout=subprocess.PIPE, timeout=TIMEOUT).stdout == b"first\n"
    wait_until(lambda: not next(two.queues()).node, TIMEOUT, "the end of the reader")
    with two.open("q") as queue:
        assert [queue.get(TIMEOUT).data for _ in range(2)] == [b"second", b"third"]


@pytest.mark.tier("ci")
def test_interrupted_calls_lose_no_message(ring: Cluster, handles: list[msg.Handle]) -> None:
    one = handles[0]
    one.open("q", create=True).close()
    reader = ring[1].popen([sys.executable, "-c", INTERRUPTED])
    assert reader.stdout is not None
    wait_until(lambda: next(one.queues()).node, TIMEOUT, "the reader")
    for number in range(300):
        one.send("q", b"%d" % number)
        time.sleep(0.002)
    assert [int(reader.stdout.readline()) for _ in range(300)] == list(range(300))
    reader.kill()
    reader.wait()


def test_get_many_returns_bounded_batches(handles: list[msg.Handle]) -> None:
    one, two, _ = handles
    long = bytes(msg.DATA_MAX)
    one.open("q", create=True).close()
    for data in (b"1", b"2", b"3", long, b"4", b"5"):
        one.send("q", data)
    one.send("q", b"urgent", priority=0)

    def take(queue: msg.Queue, most: int) -> list[bytes]:
        return [message.data for message in queue.get_many(most, 0)]

    with two.open("q") as queue:
        assert take(queue, 3) == [b"urgent", b"1", b"2"]
        assert take(queue, 100) == [b"3"]
        assert take(queue, 100) == [long]
        assert take(queue, 1) == [b"4"]
    with one.open("q") as queue:
        assert take(queue, 100) == [b"5"]
        with pytest.raises(msg.EmptyError):
            take(queue, 100)


def test_request_and_reply(ring: Cluster, handles: list[msg.Handle]) -> None:
    one, two, three = handles
    answered: list[bool] = []

    def answer(message: msg.Message) -> None:
        answered.append(message.reply(message.data.upper(), type=7))

    with two.open("q", create=True) as queue, inside(ring[1]):
        server = Reader(ring[2], queue, answer)
        wait_known(b"q", one, three)
        three.send("q", b"no answer, please")
        reply = one.ask("q", b"question", TIMEOUT)
        assert (reply.data, reply.type) == (b"QUESTION", 7)
        wait_until(lambda: len(answered) == 2, TIMEOUT, "the server")
        assert answered == [False, True]
        wait_until(lambda: try_cancel(queue), TIMEOUT, "the server's next get")
        server.join(TIMEOUT)
        with pytest.raises(errors.TimedOutError):
            one.ask("q", b"nobody reads", 0.05)
        late = queue.get(TIMEOUT)
        assert late.wants_reply
        assert not late.reply(b"too late")


def test_waiting_reader_does_not_block_other_calls_on_its_handle(
    ring: Cluster, handles: list[msg.Handle]
) -> None:
    one = handles[0]
    queue = one.open("q", create=True)
    seen: list[msg.Message] = []
    reader = Reader(ring[1], queue, seen.append)
    for number in range(3):
        one.send("q", b"%d" % number)
    wait_until(lambda: len(seen) == 3, TIMEOUT, "the reader")
    one.close()
    reader.join(TIMEOUT)
    assert not reader.is_alive()


def test_asyncio_client_is_notified_of_messages(handles: list[msg.Handle]) -> None:
    one, two, _ = handles
    two.open("q", create=True).close()
    for number in range(3):
        two.send("q", b"%d" % number)

    async def read() -> list[bytes]:
        found = []
        async for event in one.aevents(TIMEOUT):
            assert isinstance(event, msg.Received)
            found.append(event.queue.get(0).data)
            if len(found) == 3:
                two.send("q", b"3")
            elif len(found) == 4:
                break
        return found

    with one.open("q", notify=True):
        assert asyncio.run(read()) == [b"0", b"1", b"2", b"3"]


def test_notifications_report_messages_and_group_changes(handles: list[msg.Handle]) -> None:
    one, two, _ = handles
    events = one.events(TIMEOUT)
    with one.open("a", create=True, notify=True) as queue, two.open("b", create=True):
        two.send("a", b"hello")
        assert next(events) == msg.Received(queue)
        one.group_create("g", msg.Policy.BROADCAST)
        assert one.group_track("g", msg.Track.CHANGES).member_count == 0
        two.group_insert("g", "a")
        two.group_insert("g", "b")
        first, second = next(events), next(events)
        assert isinstance(first, msg.GroupView)
        assert isinstance(second, msg.GroupView)
        assert first.notifications == ((b"a", msg.Change.ADDED),)
        assert (second.member_count, second.policy) == (2, msg.Policy.BROADCAST)
        two.group_remove("g", "a")
        one.group_track_stop("g")
        two.send("g", b"for those who are left")
        two.send("a", b"another")
        assert next(events) == msg.Received(queue)
        assert [group.queues for group in two.groups()] == [(b"b",)]
        assert two.status("b").messages == 1
        one.group_track("g", msg.Track.CHANGES)
        two.group_delete("g")
        assert next(events) == msg.GroupView(b"g", msg.Policy.BROADCAST, 0, ((b"b", msg.Change.REMOVED),))
        assert next(events) == msg.GroupView(b"g", msg.Policy.BROADCAST, 0, (), deleted=True)


def test_c_client_gets_no_notification_after_it_stops_tracking(ring: Cluster) -> None:
    assert ring[1].run([compiled("msg_tracking")]).splitlines() == ["stopped: 0", "again: 1"]


def test_command_lists_shows_purges_and_unlinks(ring: Cluster, handles: list[msg.Handle]) -> None:
    one, two, _ = handles
    with one.open("orders", create=True):
        wait_known(b"orders", two)
        two.send("orders", b"17 apples", priority=1, sender="shop")
        two.send("orders", b"\x1b[2J" + bytes(100))
        two.group_create("everything")
        two.group_insert("everything", "orders")
        listed = run(ring[3]).stdout.splitlines()
        assert listed[0].split() == ["queue", "node", "pid", "0", "1", "2", "3", "oldest"]
        assert listed[1].split()[:2] == ["orders", "1"]
        assert listed[1].split()[3:7] == ["0", "1", "1", "0"]
        assert listed[-1].split() == ["everything", "round", "robin", "orders"]
        shown = run(ring[3], "show", "orders").stdout
        assert "17 apples" in shown
        assert "shop" in shown
        assert "\x1b" not in shown
    assert run(ring[3], "purge", "orders", "--yes").stdout == "Messages deleted: 2.\n"
    assert run(ring[3], "remove", "orders", "--yes").returncode == 0
    gone = run(ring[3], "show", "orders")
    assert gone.returncode == 1
    assert gone.stderr == "aisctl: there is no queue 'orders'; `aisctl queue list` shows all of them\n"


@pytest.mark.tier("ci")
def test_no_message_is_lost_with_the_readers_node(new_cluster: NewCluster) -> None:
    """The messages read just before the crash may be redelivered, ahead of all others."""
    cluster = new_cluster("aaa", FAST)
    cluster.start()
    with connect(cluster[3]) as lost, connect(cluster[2]) as next_one:
        read: list[int] = []
        queue = lost.open("q", create=True)
        reader = Reader(cluster[3], queue, lambda message: read.append(int(message.data)))
        sender = Sender(cluster[1])
        wait_until(lambda: len(read) > 200, TIMEOUT, "the reader")
        cluster[3].kill()
        reader.join(TIMEOUT)
        wait_until(lambda: not next(next_one.queues()).node, TIMEOUT, "the loss of the node")
        before = sender.sent
        wait_until(lambda: sender.sent > before + 200, TIMEOUT, "more messages")
        sender.stop()
        with next_one.open("q") as taken_over:
            rest = [int(message.data) for message in rest_of(taken_over)]
        assert rest == list(range(rest[0], sender.sent))
        assert len(read) - 100 < rest[0] <= len(read)


@pytest.mark.tier("ci")
def test_each_message_is_kept_once_when_a_partition_heals(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", Settings(totem=FAST.totem, extra="msg {\n    partition: go\n}\n"))
    cluster.start()
    with connect(cluster[2]) as messages:
        messages.open("q", create=True).close()
        senders = [Sender(cluster[nodeid]) for nodeid in (1, 2, 3)]
        wait_until(lambda: min(sender.sent for sender in senders) > 100, TIMEOUT, "messages")
        cluster.partition((1, 2), (3,))
        cluster.wait_formed((1, 2))
        before = [sender.sent for sender in senders]
        wait_until(
            lambda: all(sender.sent > sent + 100 for sender, sent in zip(senders, before, strict=True)),
            TIMEOUT,
            "messages on both sides",
        )
        cluster.heal()
        cluster.wait_formed((1, 2, 3))
        for sender in senders:
            sender.stop()
        with messages.open("q") as queue:
            found = [(message.type, int(message.data)) for message in rest_of(queue)]
        for sender in senders:
            mine = [number for name, number in found if name == sender.name_]
            assert mine == list(range(sender.sent))


@pytest.mark.tier("ci")
def test_empty_node_with_the_lowest_id_receives_the_queues(new_cluster: NewCluster) -> None:
    cluster = new_cluster("aaa", FAST)
    cluster[2].start()
    cluster[3].start()
    with connect(cluster[3]) as three:
        three.open("q", create=True, persistent=True).close()
        three.group_create("g")
        three.group_insert("g", "q")
        for number in range(100):
            three.send("g", b"%d" % number)
        cluster[1].start()
        cluster.wait_formed((1, 2, 3))
        with connect(cluster[1]) as one, one.open("q") as queue:
            assert [int(message.data) for message in rest_of(queue)] == list(range(100))
            assert [group.queues for group in three.groups()] == [(b"q",)]
