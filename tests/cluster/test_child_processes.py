"""Forked children and process pools of a program that uses libais."""

from __future__ import annotations

import asyncio
import inspect
import multiprocessing
import os
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack

import pytest

import libais
from aisexec_ipc import kv as wire
from aisexec_ipc.addresses import using_directory
from aisexec_tools.testing import dev_node
from libais import amf_admin, cfg, ckpt, clm, cmap, cpg, evs, evt, kv, lck, msg, quorum, votequorum
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


def in_child(function):
    """Return the result of a function that runs in a forked child."""
    context = multiprocessing.get_context("fork")
    reader, writer = context.Pipe(duplex=False)
    child = context.Process(target=lambda: writer.send(function()))
    child.start()
    try:
        writer.close()
        assert reader.poll(TIMEOUT), "the child hangs"
        return reader.recv()
    finally:
        child.kill()
        child.join()
        reader.close()


def outcome(call):
    """Return the text of a call's error."""
    try:
        result = call()
        if inspect.isawaitable(result):
            result = asyncio.run(asyncio.wait_for(result, TIMEOUT / 10))
    except libais.CsException as error:
        return str(error)
    except TimeoutError:
        return "it hangs"
    return f"it returns {result!r}"


def check_child(calls, opened):
    """Assert that each call names the fork in a child, which then closes all that it has inherited."""

    def child():
        texts = {call.__code__.co_firstlineno: outcome(call) for call in calls}
        opened.close()
        return texts

    assert {line: text for line, text in in_child(child).items() if "after fork" not in text} == {}


async def first(source):
    async for item in source:
        return item
    return None


def test_child_connects_again_and_leaves_the_parent_what_it_holds(node):
    losses = []
    with node.selected(), ExitStack() as opened:
        keep = opened.enter_context
        cluster = keep(libais.connect(timeout=TIMEOUT, on_lost=losses.append))
        lock, lead = keep(cluster.lock("lock")), keep(cluster.leader("lead", "parent"))
        queue, settings = keep(cluster.queue("jobs")), keep(cluster.settings("settings"))
        events, group = keep(cluster.events("events")), keep(cluster.group("group"))
        lease, watch = keep(cluster.kv.lease(600)), keep(cluster.kv.watch("k"))
        queue.put(b"job")
        job = queue.get(TIMEOUT)

        store = cluster.kv

        def use_everything():
            assert not lock.held
            with pytest.raises(TimeoutError):
                cluster.lock("lock", 0)
            with cluster.leader("other", "child"):
                assert cluster.who_leads("other").pid == os.getpid()
            asyncio.run(queue.aput(b"child"))
            own_job = queue.get(TIMEOUT)
            assert own_job.data == b"child"
            own_job.ack()
            settings["k"] = b"child"
            events.publish(b"child")
            assert events.get(TIMEOUT).data == b"child"
            assert len(group.get(TIMEOUT).members) == 2
            with store.lease(600) as own_lease, store.watch("child") as own_watch:
                asyncio.run(store.aput("child", "v", lease=own_lease))
                assert own_watch.get(TIMEOUT).entry.value == b"v"
                store.put("child", "expiring", ttl=600)
                assert own_watch.get(TIMEOUT).entry.value == b"expiring"
            opened.close()
            return losses

        assert in_child(use_everything) == []
        assert settings["k"] == events.get(TIMEOUT).data == b"child"

        calls = [
            lambda: lock.check(),
            lambda: lead.say("child"),
            lambda: job.ack(),
            lambda: job.anack(),
            lambda: lease.revoke(),
            lambda: lease.renew(),
            lambda: (lease.close(), lease.check()),
            lambda: list(watch),
            lambda: first(watch),
        ]
        check_child(calls, opened)

        lock.check()
        job.ack()
        assert cluster.who_leads("lead").value == b"parent"
        settings["k"] = b"v"
        cluster.kv.put("k", "parent", lease=lease)
        assert watch.get(TIMEOUT).entry.value == b"parent"
        events.publish(b"event")
        assert events.get(TIMEOUT).data == b"event"
        wait_until(lambda: len(group.members()) == 1, TIMEOUT, "the child has left the group")
        assert not losses


@pytest.mark.needs("shared memory")
def test_child_cannot_use_or_disturb_a_handle(node):
    with node.selected(), ExitStack() as opened:
        keep = opened.enter_context
        modules = amf_admin, cfg, ckpt, clm, cmap, cpg, evs, evt, lck, msg, quorum, votequorum
        handles = {module: keep(module.Handle(retry_for=TIMEOUT)) for module in modules}
        store, pipeline = keep(kv.Handle()), keep(kv.Pipeline())
        lock, lead = keep(handles[lck].exclusive("lock")), keep(handles[lck].leader("lead"))
        queue, work = keep(handles[msg].open("queue", create=True)), keep(handles[msg].work_queue("work"))
        channel, mapping = keep(handles[evt].open("channel")), handles[ckpt].mapping("mapping")
        asyncio.run(channel.apublish(b""))  # this starts a thread, which the child lacks
        work.put(b"job")
        job = work.get(TIMEOUT)

        calls = [
            lambda: store.put("k", "child"),
            lambda: pipeline.send(wire.Put(b"k")),
            lambda: handles[lck].exclusive("other"),
            lambda: handles[lck].aexclusive("other"),
            lambda: lock.check(),
            lambda: lead.say("child"),
            lambda: queue.get(),
            lambda: list(queue),
            lambda: first(queue),
            lambda: work.put(b""),
            lambda: list(work),
            lambda: first(work),
            lambda: job.ack(),
            lambda: channel.apublish(b""),
            lambda: mapping["k"],
            lambda: handles[cpg].mcast_joined(b""),
            lambda: handles[cmap].get("totem.version"),
        ]
        check_child(calls, opened)
        texts = in_child(lambda: [outcome(handle.dispatch) for handle in handles.values()])
        assert [text for text in texts if "after fork" not in text] == []

        lock.check()
        job.ack()
        assert handles[lck].who_leads("lead").value == b""
        assert store.put("k", "parent")
        handles[msg].send("queue", b"message")
        assert queue.get(TIMEOUT).data == b"message"


def test_child_does_not_inherit_a_timeout(node):
    def child():
        with libais.connect(timeout=TIMEOUT) as cluster:
            return cluster.has_quorum()

    with node.selected(), libais.timeout(0):
        assert in_child(child) is True


def fail(node_directory, mistake):
    with using_directory(node_directory), libais.connect(timeout=TIMEOUT) as cluster:
        if mistake == "lock":
            cluster.lock("taken", timeout=0)
        elif mistake == "queue":
            cluster.queue("empty").get(timeout=0)
        else:
            cluster.kv.put("", "")


def test_errors_pass_through_a_process_pool(node):
    pool = ProcessPoolExecutor(1, multiprocessing.get_context("spawn"))
    with pool, node.selected(), lck.Handle() as locks, locks.exclusive("taken"):
        for mistake, builtin in ("lock", TimeoutError), ("queue", TimeoutError), ("argument", ValueError):
            with pytest.raises(builtin) as raised:
                fail(str(node.directory), mistake)
            here, there = raised.value, pool.submit(fail, str(node.directory), mistake).exception(TIMEOUT)
            assert (type(there), str(there), vars(there)) == (type(here), str(here), vars(here))
