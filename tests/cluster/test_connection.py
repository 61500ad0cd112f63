"""libais.connect, libais.timeout and the asyncio calls of the handles, on real nodes."""

from __future__ import annotations

import asyncio
import os
import queue
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

import libais
from aisexec.limits import CMAP_ITERATIONS_PER_CLIENT_MAX
from aisexec.services.data.lck.limits import LCK_NUMBERS
from aisexec_ipc.addresses import using_directory
from aisexec_tools.testing import Cluster, dev_node, why_no_cluster
from libais import ckpt, clm, cmap, cpg, evt, lck, msg, quorum
from libais.errors import TimedOutError
from libais.lck._leaders import TOKENS_PER_GRANT
from libais.limits import IDLE_LOCK_NAMES_MAX
from tests.harness import process
from tests.harness.wait import wait_until

TIMEOUT = 60.0


@pytest.fixture(scope="module")
def shared_node():
    with dev_node() as node:
        yield node


@pytest.fixture
def node(shared_node):
    with shared_node.selected():
        yield shared_node


@pytest.fixture
def patient(monkeypatch):
    """Keep the library from taking a daemon on a busy machine for one that hangs."""
    for name in (
        "aisexec_ipc.deadline.CLEAN_UP_TIME",
        "libais._common.node_probe.QUORUM_QUERY_TIMEOUT",
        "libais.connection.session.ANSWER_MARGIN",
        "libais.connection.locks.ANSWER_MARGIN",
    ):
        monkeypatch.setattr(name, TIMEOUT)


def connect(node, **options):
    with node.selected():
        return libais.connect(**{"timeout": TIMEOUT, **options})


def test_leader_that_leads_again_at_once_is_found_with_its_value(node, patient):
    assert TOKENS_PER_GRANT == LCK_NUMBERS
    with connect(node) as cluster:
        for term in range(50):
            with cluster.leader("again", str(term)) as lead:
                found = cluster.who_leads("again")
                assert (found.number, found.value) == (lead.number, b"%d" % term)


def test_every_service_is_one_call_away(node, patient):
    with connect(node) as one, connect(node) as two:
        assert [member.nodeid for member in one.members()] == [1]
        assert one.has_quorum()
        with one.lock("report") as lock:
            lock.check()
            assert not lock.wait_lost(0.01)
            with pytest.raises(TimeoutError, match=r"^lock 'report': .*holder") as caught:
                two.lock("report", 0.05)
            assert isinstance(caught.value, lck.LockedError)
            with pytest.raises(lck.DeadlockError):
                one.lock("report")
        with pytest.raises(libais.LockLostError):
            lock.check()
        with one.lock("report", shared=True), two.lock("report", TIMEOUT, shared=True) as later:
            assert later.number > lock.number
        with one.leader("scheduler", "a") as lead:
            lead.say("b")
            assert two.who_leads("scheduler").value == b"b"

        settings = one.settings("app")
        settings.update(speed=b"3", colour=b"red")
        del settings["colour"]
        assert settings.setdefault("speed", b"4") == b"3"
        assert dict(two.settings("app")) == {"speed": b"3"}
        with pytest.raises(KeyError):
            settings["colour"]

        one.queue("mail").put_many([b"a", b"b"])
        worker = two.queue("mail", prefetch=2)
        first, second = worker.get(TIMEOUT), worker.get(TIMEOUT)
        first.ack()
        second.nack()
        again = worker.get(TIMEOUT)
        assert (first.data, again.data, again.deliveries) == (b"a", b"b", 2)
        worker.ack_many([again])
        with pytest.raises(TimeoutError):
            worker.get(0)

        news, publisher = two.events("news", "europe/*"), one.events("news", subscribe=False)
        publisher.publish(b"no", "asia/delhi")
        publisher.publish(b"yes", "europe/rome")
        assert news.get(TIMEOUT).data == b"yes"
        with pytest.raises(TimeoutError):
            news.get(0.01)

        group = one.group("peers")
        assert [member.pid for member in group.members()] == [os.getpid()]
        group.send(b"hello")
        assert isinstance(group.get(TIMEOUT), cpg.ConfigChange)
        assert group.get(TIMEOUT).message == b"hello"

        with ThreadPoolExecutor(3) as pool:
            readers = [pool.submit(list, stream) for stream in (worker, news, group)]
            one.close()
            two.close()
            assert [reader.result(TIMEOUT) for reader in readers] == [[], [], []]
    with pytest.raises(ValueError, match="closed"):
        settings["speed"]


def test_bad_arguments_are_python_errors(node, tmp_path):
    with connect(node) as cluster:
        for call in (
            lambda: cluster.lock("x" * 300),
            lambda: cluster.lock(""),
            lambda: cluster.lock("x", -1),
            lambda: cluster.lock("x", float("nan")),
            lambda: cluster.group("x" * 300),
            lambda: cluster.queue("x", prefetch=0),
            lambda: cluster.queue("x").put(bytes(2_000_000)),
        ):
            with pytest.raises(ValueError, match=r"'x|''|timeout") as caught:
                call()
            assert "CS_ERR" not in str(caught.value)
        with pytest.raises(TypeError, match="must be bytes"):
            cluster.settings("x")["key"] = 7
    with using_directory(str(tmp_path)), pytest.raises(ConnectionError):
        libais.connect(timeout=0.2)


@pytest.mark.tier("all")
def test_a_handle_locks_any_number_of_names(node):
    with lck.Handle(retry_for=TIMEOUT) as locks:
        held = locks.exclusive("kept")
        for number in range(2000):
            locks.exclusive(f"order-{number}").release()
        assert locks._idle._count <= IDLE_LOCK_NAMES_MAX
        assert [taken.name for taken in locks.taken() if taken.name == b"kept"] == [held.name]


def test_connection_with_asyncio(node, patient):
    async def main():
        async with libais.aconnect(timeout=TIMEOUT) as cluster:
            order = []

            async def use(name):
                async with cluster.lock("shelf"):
                    order.append(name)
                    await asyncio.sleep(0)
                    order.append(name)

            async with cluster.leader("shelf", "me") as lead:
                tasks = [asyncio.create_task(use(name)) for name in ("a", "b", "cancelled")]
                while sum(one.waits for one in await locks.ataken()) < 3:
                    await asyncio.sleep(0.01)
                tasks[2].cancel()
                assert not await lead.await_lost(0.01)
                assert (await cluster.who_leads("shelf")).value == b"me"
            await asyncio.wait(tasks)
            assert order in (list("aabb"), list("bbaa"))
            await (await cluster.lock("shelf", TIMEOUT)).arelease()

            settings = await cluster.settings("async")
            await settings.aset("a", b"1")
            assert (await settings.aget("a"), await settings.aget("b")) == (b"1", None)
            assert await settings.aitems() == [("a", b"1")]
            async with cluster.queue("async") as jobs, cluster.events("async") as events:
                for stream in jobs, events:
                    with pytest.raises(TimeoutError):
                        await asyncio.wait_for(stream.aget(), 0.05)
                await jobs.aput(b"job")
                await events.apublish(b"event")
                async for job in jobs:
                    await job.aack()
                    await jobs.aclose()
                assert (job.data, (await events.aget()).data) == (b"job", b"event")
            assert len(await cluster.members()) == 1

    with lck.Handle() as locks:
        asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_handles_with_asyncio(node, patient):
    async def messages():
        async with msg.Handle(retry_for=TIMEOUT) as handle:
            orders = await handle.aopen("orders", create=True)
            for number in range(3):
                waiting = asyncio.create_task(orders.aget())
                await handle.asend("orders", b"%d" % number)
                waiting.cancel()  # races with the message, which must arrive either way
                await asyncio.wait([waiting])
                message = await orders.aget(TIMEOUT) if waiting.cancelled() else waiting.result()
                assert message.data == b"%d" % number
            asking = asyncio.create_task(handle.aask("orders", b"question", TIMEOUT))
            async for message in orders:
                assert await message.areply(b"answer")
                break
            assert (await asking).data == b"answer"
            await handle.asend("orders", b"last")
            with libais.timeout(TIMEOUT):  # the removal of the question may still be under way
                while len(browsed := await handle.abrowse("orders")) > 1:
                    await asyncio.sleep(0.01)
            assert [one.data for one in browsed] == [b"last"]
            assert [one.data for one in await orders.aget_many()] == [b"last"]
            jobs = await handle.awork_queue("nothing")
            for wait in orders.aget, jobs.aget, handle.aevents().__anext__:
                with pytest.raises(TimedOutError, match="timed out after"), libais.timeout(0.05):
                    await wait()
        assert (orders.closed, jobs.closed) == (True, True)

    async def others():
        async with ckpt.Handle(retry_for=TIMEOUT) as handle, await handle.amapping("state") as state:
            await state.aset("a", b"1")
            assert (await state.asetdefault("a", b"2"), await state.akeys()) == (b"1", ["a"])
            assert [one.section_id for one in await state.checkpoint.asections()] == [b"a"]
            await state.adelete("a")
            assert (await state.aget("a"), await state.aitems()) == (None, [])
        async with evt.Handle(retry_for=TIMEOUT) as events, await events.aopen("news") as channel:
            assert await channel.apublish(b"data")
        async with cpg.Handle(retry_for=TIMEOUT) as group:
            await group.ajoin("async")
            assert len((await anext(group.aevents())).members) == 1
        async with clm.Handle(retry_for=TIMEOUT) as nodes, quorum.Handle(retry_for=TIMEOUT) as votes:
            assert (len(await nodes.amembers()), await votes.agetquorate()) == (1, True)
        async with lck.Handle(retry_for=TIMEOUT) as locks, await locks.aleader("async") as lead:
            await lead.asay("me")
            assert (await locks.awho_leads("async")).value == b"me"
        assert (channel.closed, lead.released, locks.closed) == (True, True, True)

    for main in messages, others:
        asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_connection_survives_a_restart_and_says_what_was_lost():
    losses = queue.SimpleQueue()
    with dev_node() as node, ThreadPoolExecutor(2) as pool, connect(node, on_lost=losses.put) as cluster:
        lock, settings = cluster.leader("scheduler"), cluster.settings("app")
        jobs, events, group = cluster.queue("jobs"), cluster.events("news"), cluster.group("peers")
        settings["speed"] = b"3"
        jobs.put(b"work")
        job = jobs.get(TIMEOUT)
        idle = cluster.queue("idle")
        waiting = pool.submit(idle.get), pool.submit(lambda: asyncio.run(idle.aget()))

        node.kill()
        assert lock.wait_lost(TIMEOUT)
        with pytest.raises(libais.JobLostError):
            job.ack()
        with pytest.raises(ConnectionError):
            cluster.members(timeout=0.2)
        node.start(wait=False)

        assert settings["speed"] == b"3"
        assert jobs.get(TIMEOUT).id == job.id
        assert cluster.lock("scheduler", TIMEOUT).number > lock.number
        events.publish(b"back")
        assert events.get(TIMEOUT).data == b"back"
        assert len(group.members()) == 1
        idle.put_many([b"1", b"2"])
        wait_until(lambda: any(one.done() for one in waiting), TIMEOUT, "the first job")
        next(one for one in waiting if one.done()).result().ack()
        assert sorted(one.result(TIMEOUT).data for one in waiting) == [b"1", b"2"]
        assert sorted((loss.kind, loss.name) for loss in [losses.get(timeout=TIMEOUT) for _ in range(6)]) == [
            ("connection", ""), ("events", "news"), ("events", "news"), ("group", "peers"), ("jobs", "jobs"),
            ("lock", "scheduler"),
        ]  # fmt: skip
    assert losses.empty()


@pytest.mark.tier("ci")
def test_calls_time_out_while_the_daemon_hangs(node):
    with connect(node) as cluster, lck.Handle(retry_for=TIMEOUT) as locks:
        settings, held = cluster.settings("hang"), cluster.lock("held")
        locks.exclusive("late").release()
        os.kill(locks.executive_pid, signal.SIGSTOP)
        try:
            wait_until(lambda: process.state(locks.executive_pid) == "T", TIMEOUT, "the daemon has stopped")
            with pytest.raises(TimedOutError, match="does not answer"), libais.timeout(0.1):
                locks.exclusive("late")
            with pytest.raises(TimeoutError), libais.timeout(0.1):
                settings["a"]
            held.release()
        finally:
            os.kill(locks.executive_pid, signal.SIGCONT)
        assert settings.get("a") is None
        with connect(node) as other, other.lock("late", TIMEOUT), other.lock("held", TIMEOUT):
            pass


@pytest.mark.tier("all")
def test_calls_without_quorum_time_out_and_say_so(patient):
    if reason := why_no_cluster():
        pytest.skip(reason)
    losses = queue.SimpleQueue()
    with (
        Cluster() as nodes,
        nodes[3].selected(),
        connect(nodes[3], on_lost=losses.put) as cluster,
        ckpt.Handle(retry_for=TIMEOUT) as handle,
        msg.Handle(retry_for=TIMEOUT) as messages,
    ):
        settings, jobs, lock = cluster.settings("app"), cluster.queue("jobs"), cluster.lock("held")
        settings["speed"] = b"3"
        mapping, other = handle.mapping("app", durable=True), handle.mapping("app", durable=True)
        plain = messages.open("plain", create=True, durable=True)
        messages.send("plain", b"unread")
        nodes.isolate(3)
        wait_until(lambda: not cluster.has_quorum(), TIMEOUT, "the loss of quorum")
        assert lock.wait_lost(TIMEOUT)
        loss = losses.get(timeout=TIMEOUT)
        assert (loss.kind, loss.name) == ("lock", "held")
        lock.release()  # a change under a lost lock would raise LockLostError

        def bounded(call):
            with libais.timeout(0.2):
                call()

        handle.retry_for = 0.2
        for call in (
            lambda: mapping["speed"],
            lambda: mapping.update(speed=b"4"),
            lambda: list(mapping),
            lambda: bounded(lambda: settings["speed"]),
            lambda: bounded(lambda: plain.get()),
            lambda: cluster.settings("new", timeout=0.2),
            lambda: cluster.lock("free", 0.2),
            lambda: cluster.lock("free", 0),
            lambda: jobs.put(b"job", timeout=0.2),
            lambda: jobs.get(0.2),
        ):
            began = time.monotonic()
            with pytest.raises(libais.NoQuorumError, match="no quorum"):
                call()
            assert time.monotonic() - began < TIMEOUT / 2
        with pytest.raises(libais.errors.TimedOutError, match="no quorum") as raised:
            plain.get(0.2)
        assert not isinstance(raised.value, msg.EmptyError)
        other.close()

        nodes.heal()
        handle.retry_for = TIMEOUT
        assert (settings["speed"], mapping["speed"]) == (b"3", b"3")
        cluster.lock("free", TIMEOUT).release()


@pytest.mark.parametrize("service", ["ckpt", "cmap"])
def test_dropping_an_iterator_over_a_mapping_does_not_wait_for_the_daemon(node, service):
    """The garbage collector may drop it in an event loop, while the daemon has no quorum."""
    with {"ckpt": ckpt, "cmap": cmap}[service].Handle() as handle:
        mapping = handle.mapping({"ckpt": "dropped", "cmap": "runtime."}[service])
        if service == "ckpt":
            mapping.update(one=b"1", two=b"2")
        keys = iter(mapping)
        first = next(keys)
        with mock.patch.object(handle._connection, "call", side_effect=AssertionError("it has waited")):
            keys.close()
        # The daemon limits the open iterations of a connection, so the next one must release the last.
        assert {next(iter(mapping)) for _ in range(CMAP_ITERATIONS_PER_CLIENT_MAX + 1)} == {first}


def test_dropping_an_iterator_over_events_inside_a_call_does_not_deadlock(node):
    with cpg.Handle() as handle:
        handle.join("dropped")
        events = handle.events(TIMEOUT)
        next(events)
        with handle._connection._call_lock, handle._connection._send_lock:
            events.close()
        assert not handle._connection.wait_event(0.0)
