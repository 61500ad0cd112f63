"""A program may end right after a call: another node then finds what the call had reported."""

from __future__ import annotations

import asyncio
import itertools
import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

import libais
from aisexec_ipc.addresses import DIRECTORY_VARIABLE, socket_directory
from aisexec_ipc.limits import FINALIZE_TIMEOUT
from aisexec_tools.testing import dev_node
from libais import ckpt, cpg, errors, evs, evt, lck, linking, msg
from libais._common import finalizing
from libais.connection.session import close_unused_sessions
from tests.cluster.ending_client import payloads
from tests.harness.inside import inside
from tests.harness.programs import compiled
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0
NAMES = (f"ending{number}" for number in itertools.count())
SECTIONS = ckpt.Attributes(max_sections=200, max_section_size=3_000_000)


# Each observer prepares an object, lets the program run, and checks the object.


def received(handle, kind, count):
    found = (event for event in handle.events(TIMEOUT) if isinstance(event, kind))
    return list(itertools.islice(found, count))


@contextmanager
def group_member(call, name, sent):
    with cpg.Handle(retry_for=TIMEOUT) as handle:
        handle.join(name)
        received(handle, cpg.ConfigChange, 1)
        yield
        events = handle.events(TIMEOUT)
        before_leave = itertools.takewhile(lambda event: not getattr(event, "left", ()), events)
        assert [event.message for event in before_leave if isinstance(event, cpg.Deliver)] == sent


@contextmanager
def evs_member(call, name, sent):
    with evs.Handle(retry_for=TIMEOUT) as handle:
        handle.join(name)
        yield
        assert [event.message for event in received(handle, evs.Deliver, len(sent))] == sent


@contextmanager
def subscriber(call, name, sent):
    with evt.Handle(retry_for=TIMEOUT) as handle, handle.open(name) as channel:
        channel.subscribe()
        yield
        assert [event.data for event in received(handle, evt.Event, len(sent))] == sent
        handle.unlink(name)


@contextmanager
def reader(call, name, sent):
    with msg.Handle(retry_for=TIMEOUT) as handle, handle.open(name, create=True) as queue:
        yield
        assert [queue.get(TIMEOUT).data for _ in sent] == sent
        handle.unlink(name)


@contextmanager
def next_reader(call, name, sent):
    def reopen():
        try:
            return [handle.open(name)]
        except errors.BusyError:
            return None

    with msg.Handle(retry_for=TIMEOUT) as handle:
        handle.open(name, create=True, persistent=True).close()
        for message in [*sent, b"unread"]:
            handle.send(name, message, priority=0)
        yield
        with wait_until(reopen, TIMEOUT, "the queue is closed")[0] as queue:
            assert queue.get(TIMEOUT).data == b"unread"
        handle.unlink(name)


@contextmanager
def worker(call, name, sent):
    with msg.Handle(retry_for=TIMEOUT) as handle, handle.work_queue(name, durable=False) as queue:
        yield
        for message in sent:
            job = queue.get(TIMEOUT)
            assert job.data == message
            job.ack()
        handle.unlink(name)


@contextmanager
def standby(call, name, sent):
    def content():
        return {section.section_id: checkpoint.read(section.section_id) for section in checkpoint.sections()}

    written = {b"%d" % number: message for number, message in enumerate(sent)}
    with ckpt.Handle(retry_for=TIMEOUT) as handle, handle.open(name, SECTIONS) as checkpoint:
        for section in written if call != "ckpt_create" else ():
            checkpoint.section_create(section, b"old")
        yield
        checkpoint.section_create("last")  # this node has then applied all earlier changes
        assert content() == {**({} if call == "ckpt_delete" else written), b"last": b""}
        handle.unlink(name)


@contextmanager
def next_holder(call, name, sent):
    def is_orphan():
        return any(lock.left_behind for lock in handle.taken() if lock.name == name.encode())

    with lck.Handle(retry_for=TIMEOUT) as handle:
        yield
        if call == "lck_orphan":
            wait_until(is_orphan, TIMEOUT, "the lock is an orphan")
            handle.purge(name)
        handle.exclusive(name, TIMEOUT).release()


BOTH = ("c", "python")
SMALL = (150, 64)
TABLE = {
    # call: its observer, its languages, and the counts and sizes of its payloads
    "evt_publish": (subscriber, BOTH, [SMALL, (20, 65_536)]),
    "evt_retain": (subscriber, BOTH, [SMALL, (20, 65_536)]),
    "cpg_mcast": (group_member, BOTH, [SMALL, (20, 200_000), (2, 2_500_000)]),
    "cpg_zero_copy": (group_member, BOTH, [SMALL, (5, 500_000)]),
    "evs_joined": (evs_member, BOTH, [SMALL, (20, 200_000)]),
    "evs_groups": (evs_member, BOTH, [SMALL, (20, 200_000)]),
    "msg_send": (reader, BOTH, [SMALL, (5, 500_000)]),
    "msg_send_async": (reader, ("c",), [SMALL, (5, 500_000)]),
    "msg_get": (next_reader, BOTH, [SMALL, (5, 500_000)]),
    "work_put": (worker, ("python",), [(20, 64), (5, 500_000)]),
    "ckpt_create": (standby, BOTH, [(20, 64), (1, 2_500_000)]),
    "ckpt_overwrite": (standby, BOTH, [(20, 64), (1, 2_500_000)]),
    "ckpt_write": (standby, BOTH, [(20, 64), (1, 2_500_000)]),
    "ckpt_delete": (standby, BOTH, [(20, 64)]),
    "lck_lock": (next_holder, BOTH, [(1, 4)]),
    "lck_unlock": (next_holder, BOTH, [(1, 4)]),
    "lck_orphan": (next_holder, ("c",), [(1, 4)]),
}
ENDINGS = {"kill": -signal.SIGKILL, "exit": 0, "finalize": 0}


def run(node, language, call, name, count, size, ending):
    script = [sys.executable, Path(__file__).with_name("ending_client.py")]
    command = [compiled("ending_client")] if language == "c" else script
    program = node.popen([*command, call, name, count, size, ending], stderr=subprocess.STDOUT)
    output, _ = program.communicate(timeout=TIMEOUT)
    assert program.returncode == ENDINGS[ending], output


@pytest.mark.parametrize(
    ("call", "language", "count", "size", "ending"),
    [
        (call, language, count, size, ending)
        for call, (_, languages, loads) in TABLE.items()
        for language, (count, size), ending in itertools.product(languages, loads, ENDINGS)
    ],
)
def test_what_a_call_has_reported_outlasts_its_program(ring, call, language, count, size, ending):
    name = next(NAMES)
    with inside(ring[2]), TABLE[call][0](call, name, payloads(count, size)):
        run(ring[1], language, call, name, count, size, ending)


def test_short_lived_publishers_lose_none_of_10000_events(ring):
    name = next(NAMES)
    with inside(ring[3]), evt.Handle(retry_for=TIMEOUT) as handle, handle.open(name) as channel:
        channel.subscribe()
        for ending in itertools.islice(itertools.cycle(ENDINGS), 100):
            run(ring[1], "c", "evt_publish", name, 100, 64, ending)
            assert [event.data for event in received(handle, evt.Event, 100)] == payloads(100, 64)


@pytest.mark.tier("all")
def test_backlog_outlasts_a_membership_change(new_cluster):
    nodes = new_cluster("aaa")
    nodes.start()
    name, sent = next(NAMES), []
    with inside(nodes[2]), group_member("cpg_mcast", name, sent):
        with inside(nodes[1]):
            sender = cpg.Handle(retry_for=TIMEOUT)
        sender.join(name)
        wait_until(lambda: len(sender.membership_get(name)) == 2, TIMEOUT, "the sender has joined")
        nodes[3].kill()
        sender.retry_for = 0.0
        with suppress(errors.TryAgainError):
            for message in payloads(1000, 20_000):
                sender.mcast_joined(message)
                sent.append(message)
        assert 50 <= len(sent) < 1000, "the request ring must be full"
        sender.close()


# A ring's daemon reads a hang-up and the next call in one turn, which a single node rarely does.


def test_lock_and_queue_are_free_after_finalize_in_c(ring):
    assert ring[1].run([compiled("leaving_client"), "finalized"], timeout=TIMEOUT) == ""


CLOSES = {
    "finalize": lambda handle: handle.finalize(),
    "close": lambda handle: handle.close(),
    "aclose": lambda handle: asyncio.run(handle.aclose()),
}


@pytest.mark.parametrize("close", CLOSES.values(), ids=CLOSES)
def test_lock_and_queue_are_free_after_close(ring, close):
    name = next(NAMES)
    with inside(ring[1]), lck.Handle() as next_locks, msg.Handle() as next_messages:
        for _ in range(20):
            locks, messages = lck.Handle(), msg.Handle()
            lock = locks.exclusive(name, TIMEOUT)
            close(locks)
            next_locks.exclusive(name, 0).release()
            assert lock.lost
            queue = messages.open(name, create=True)
            close(messages)
            next_messages.open(name, create=True).close()
            queue.close()


# The rest needs only one node.


@pytest.fixture(scope="module")
def node():
    with dev_node() as node:
        yield node


@pytest.fixture
def alone(node, monkeypatch):
    with node.selected():
        monkeypatch.setenv(DIRECTORY_VARIABLE, socket_directory())
        yield node


def output_of(*arguments):
    result = subprocess.run(arguments, capture_output=True, text=True, timeout=2 * TIMEOUT, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_cancelled_thread_takes_no_message_or_lock(alone):
    assert output_of(compiled("leaving_client"), "cancelled") == ""


def test_cancelled_thread_leaves_no_mutex_locked(alone):
    assert output_of(compiled("leaving_client"), "interrupted") == ""


def test_own_signal_handler_runs_after_dlclose(alone):
    assert output_of(compiled("unloading_client"), Path(linking.get_library_dir(), "libais.so.1")) == ""


@contextmanager
def resumed_afterwards(pid):
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def test_finalize_waits_one_second_in_all_for_a_hung_daemon(alone):
    with lck.Handle() as observer:
        pid = observer.executive_pid
    with resumed_afterwards(pid):
        seconds = [int(ms) / 1000 for ms in output_of(compiled("leaving_client"), "hung", str(pid)).split()]
    cluster, kept = libais.connect(timeout=TIMEOUT), []
    for name in itertools.islice(NAMES, 3):
        cluster.settings(name, durable=False)["key"] = b"value"
        kept += [cluster.lock(name), cluster.events(name), cluster.group(name)]
    with resumed_afterwards(pid):
        os.kill(pid, signal.SIGSTOP)
        start = time.monotonic()
        cluster.close()
        seconds.append(time.monotonic() - start)
    assert all(0.9 * FINALIZE_TIMEOUT < each < bound(1.5 * FINALIZE_TIMEOUT) for each in seconds), seconds


@pytest.mark.tier("ci")
def test_closing_a_connection_sends_its_messages_before_it_releases_its_locks(alone, monkeypatch):
    monkeypatch.setattr(finalizing, "FINALIZE_TIMEOUT", TIMEOUT)
    name = next(NAMES)
    with lck.Handle() as locks, cpg.Handle() as groups, ThreadPoolExecutor() as threads:

        def members_at_takeover():
            with locks.exclusive(name, TIMEOUT):
                return groups.membership_get(name)

        cluster = libais.connect(timeout=TIMEOUT)
        lock, group = cluster.lock(name), cluster.group(name)
        members = threads.submit(members_at_takeover)
        wait_until(lambda: any(taken.waits for taken in locks.taken()), TIMEOUT, "the next holder waits")
        with resumed_afterwards(locks.executive_pid):
            os.kill(locks.executive_pid, signal.SIGSTOP)
            for message in payloads(150, 4000):
                group.send(message)
            closed = threads.submit(cluster.close)
            wait_until(lambda: group._link.current() is None, TIMEOUT, "the group is closed")
        closed.result(TIMEOUT)
        assert not members.result(TIMEOUT)  # the leave follows the messages
        assert lock.lost


@pytest.mark.tier("ci")
@pytest.mark.parametrize("dropped", ["objects", "connection"])
def test_closing_what_the_program_has_dropped_does_not_wait_for_a_hung_daemon(alone, monkeypatch, dropped):
    monkeypatch.setattr(finalizing, "FINALIZE_TIMEOUT", TIMEOUT)
    cluster = libais.connect(timeout=TIMEOUT)
    session, channels = cluster._session, [cluster.events(name) for name in itertools.islice(NAMES, 3)]
    links, pid = [channel._link for channel in channels], session.locks.current().executive_pid
    del channels
    if dropped == "connection":
        del cluster
    with resumed_afterwards(pid):
        os.kill(pid, signal.SIGSTOP)
        start = time.monotonic()
        close_unused_sessions() if dropped == "connection" else session.close_unused()
        seconds = time.monotonic() - start
    assert all(link.closed for link in links)
    session.close()
    assert seconds < TIMEOUT
