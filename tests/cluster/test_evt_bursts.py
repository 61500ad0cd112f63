"""Plain programs publish bursts of events on real nodes, under the default limits."""

from __future__ import annotations

import asyncio
import itertools
import subprocess
import sys
from pathlib import Path

import pytest

import libais
from tests.conftest import variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT, python_of
from tests.harness.programs import compiled
from tests.harness.released import released
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

CLIENT = Path(__file__).with_name("burst_client.py")
NAMES = (f"burst {number}" for number in itertools.count())
COUNT = 40_000
PATIENT = 300.0


def start(node, role, name, count=COUNT, size=100, library="new"):
    if library == "C":
        command = [compiled("evt_burst")]
    else:
        python = python_of(released()) if library == "previous" else sys.executable
        command = [python, "-P", CLIENT]  # -P keeps the working directory's libais out of the path
    return node.popen([*command, role, name, count, size], stdin=subprocess.PIPE, stderr=subprocess.STDOUT)


def ready(program):
    assert program.stdout.readline() == "ready\n"
    return program


def output(program):
    text, _ = program.communicate(timeout=PATIENT)
    assert program.returncode == 0, text
    return text.strip()


def burst(source, target, count=COUNT, size=100, *, role="publish", library="new"):
    """Check that the subscriber gets every event and no loss. Return the publisher's output."""
    name = next(NAMES)
    subscriber = ready(start(target, "subscribe", name, count, size, library))
    published = output(start(source, role, name, count, size, library))
    assert output(subscriber) == str(count)
    return published


@pytest.mark.alone
@pytest.mark.parametrize(
    ("nodeid", "count", "size", "library"),
    [
        (2, COUNT, 100, "new"),
        variant(1, COUNT, 100, "new"),
        variant(1, 2048, 65_536, "new"),
        variant(2, 2048, 65_536, "new"),
        variant(2, COUNT, 100, "previous"),
    ],
)
def test_loop_loses_nothing(ring, nodeid, count, size, library):
    longest_call = burst(ring[1], ring[nodeid], count, size, library=library)
    assert float(longest_call) < bound(0.5)


@pytest.mark.alone
@pytest.mark.tier("all")
@pytest.mark.parametrize(("count", "size"), [(200_000, 100), (2**27 // 4000 + 1, 4000)])
def test_four_subscribers_get_a_burst_that_they_read_only_afterwards(ring, count, size):
    name = next(NAMES)
    subscribers = [ready(start(ring[2], "subscribe_later", name, count, size)) for _ in range(4)]
    output(start(ring[1], "publish", name, count, size))
    for subscriber in subscribers:
        print(file=subscriber.stdin, flush=True)
    assert [output(subscriber) for subscriber in subscribers] == [str(count)] * 4


@pytest.mark.alone
def test_c_programs_lose_nothing_and_get_no_error(ring):
    burst(ring[1], ring[2], library="C")


@pytest.mark.alone
@pytest.mark.tier("all")
@pytest.mark.parametrize("library", ["new", "previous"])
def test_tasks_lose_nothing_and_keep_their_loop_and_their_lock(ring, library):
    longest_block = burst(ring[1], ring[2], role="publish_from_tasks", library=library)
    assert float(longest_block) < bound(0.5)


@pytest.mark.alone
@pytest.mark.tier("all")
def test_programs_that_publish_and_read_on_one_connection_lose_nothing(ring):
    programs = [ready(start(ring[n], "exchange", name)) for n, name in ((1, "east,west"), (2, "west,east"))]
    for program in programs:
        print(file=program.stdin, flush=True)
    assert [output(program) for program in programs] == [str(COUNT)] * 2


@pytest.mark.alone
@pytest.mark.tier("all")
def test_stopped_subscriber_delays_no_call_for_long_and_costs_the_others_nothing(ring):
    name = next(NAMES)
    ready(start(ring[3], "stop_reading", name))
    healthy = ready(start(ring[2], "subscribe", name))
    assert float(output(start(ring[1], "publish", name))) < bound(0.5)
    assert output(healthy) == str(COUNT)


@pytest.mark.alone
@pytest.mark.tier("all")
def test_events_of_a_killed_publisher_arrive(ring):
    name = next(NAMES)
    subscriber = ready(start(ring[2], "subscribe", name))
    start(ring[1], "publish_and_die", name)
    assert output(subscriber) == str(COUNT)


@pytest.mark.alone
@pytest.mark.tier("all")
def test_release_waits_for_the_events_of_a_burst(ring):
    name, count = next(NAMES), 12_000
    ready(start(ring[3], "stop_reading", name))
    with inside(ring[2]), libais.connect() as cluster:
        channel = cluster.events(name)
        assert start(ring[1], "publish_under_lock", name, count).stdout.readline() == "locked\n"
        with cluster.lock(name):
            channel.publish(b"next holder")
        events = [channel.get(TIMEOUT).data for _ in range(count + 1)]
    assert events.index(b"next holder") == count


@pytest.mark.alone
@pytest.mark.tier("all")
def test_burst_outlasts_the_restart_of_a_third_node(new_cluster):
    nodes = new_cluster("aaa", Settings())
    nodes.start()
    count = 2 * COUNT
    subscriber = ready(start(nodes[2], "subscribe", "news", count))
    publisher = start(nodes[1], "publish", "news", count)
    nodes[3].stop()
    nodes[3].start()
    nodes.wait_formed()
    assert subscriber.poll() is None
    output(publisher)
    assert output(subscriber) == str(count)


@pytest.mark.alone
@pytest.mark.tier("all")
def test_slowing_of_the_previous_release_is_ignored(new_cluster):
    nodes = new_cluster("aa", Settings(checkout=released()))
    nodes[1].install(None)
    nodes.start()
    for source in nodes.nodes.values():
        burst(source, nodes[1])
    burst(nodes[2], nodes[2])  # node 2 sends SLOW and RESUME
    assert "Dropped from node" not in nodes[1].log.text()
    assert "Dropped from node" not in nodes[2].log.text()


def test_both_sides_of_a_partition_are_told_of_missed_events(new_cluster):
    nodes = new_cluster("aaa", Settings(totem={"token": 1000, "token_coefficient": 0}))
    nodes.start()
    losses = {1: [], 3: []}
    with inside(nodes[1]):
        left = libais.connect(on_lost=losses[1].append)
        channels = [left.events("cache")]
    with left, inside(nodes[3]), libais.connect(on_lost=losses[3].append) as right:
        channels.append(right.events("cache"))
        in_c = ready(start(nodes[3], "subscribe", "cache", library="C"))

        def publish_and_read(data):
            channels[0].publish(data)
            for channel in channels:
                while channel.get(TIMEOUT).data != data:
                    pass

        nodes[2].stop()
        nodes[2].start()
        nodes.wait_formed()
        publish_and_read(b"after a restart")
        assert losses == {1: [], 3: []}

        nodes.partition({1, 2}, {3})
        nodes.wait_formed({1, 2})
        nodes.wait_formed({3})
        for channel in channels:
            channel.publish(b"invalidate")
        nodes.heal()
        nodes.wait_formed()
        publish_and_read(b"after the merge")
        told = libais.Loss("events", "cache", "the cluster was partitioned")
        assert losses == {1: [told], 3: [told]}
        assert output(in_c) == "lost"

        nodes.partition({1, 2}, {3})
        nodes.wait_formed({1, 2})
        channels.pop().publish(b"invalidate")
        right.close()
        nodes[3].stop()
        nodes.heal()
        nodes[3].start()
        nodes.wait_formed()
        publish_and_read(b"after a cut and a restart")
        assert losses[1] == [told, told]


@pytest.mark.alone
@pytest.mark.tier("all")
@pytest.mark.parametrize("callers", ["threads", "tasks"])
def test_publish_times_out_if_the_daemon_does_not_answer(new_cluster, callers):
    nodes = new_cluster("a", Settings())
    nodes.start()
    data, timeout = bytes(65_536), 0.02
    with inside(nodes[1]), libais.connect() as cluster:
        channel = cluster.events("news", subscribe=False)
        channel.publish(b"first")

        def publish():
            for _ in range(20):
                if callers == "tasks":
                    asyncio.run(channel.apublish(data, timeout=timeout))
                else:
                    channel.publish(data, timeout=timeout)

        nodes[1].pause()
        with pytest.raises(TimeoutError):
            publish()
        nodes[1].resume()


def test_subscriber_is_told_of_a_restart_after_the_last_event_that_it_has_missed(new_cluster):
    nodes = new_cluster("a", Settings())
    nodes.start()
    losses = []
    with inside(nodes[1]), libais.connect(on_lost=losses.append) as cluster:
        channel = cluster.events("cache")
        nodes[1].stop()
        wait_until(lambda: any(loss.kind == "events" for loss in losses), TIMEOUT, "the first report")
        nodes[1].start()
        cluster.events("cache", subscribe=False).publish(b"missed")
        losses.clear()
        for _ in range(2):
            channel.publish(b"received")
            while channel.get(TIMEOUT).data != b"received":
                pass
        assert [(loss.kind, loss.name) for loss in losses] == [("events", "cache")]


def test_text_is_encoded_as_utf_8(ring):
    with inside(ring[1]), libais.connect() as cluster:
        channel, group = cluster.events("text"), cluster.group("text")
        group.get(TIMEOUT)  # the join
        for send in (channel.publish, group.send):
            send("grüße")
        for send in (channel.apublish, group.asend):
            asyncio.run(send("grüße"))
        for _ in range(2):
            assert channel.get(TIMEOUT).data == group.get(TIMEOUT).message == "grüße".encode()
