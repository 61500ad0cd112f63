"""Tests the CLM and EVS services on a real ring that includes a corosync node."""

from __future__ import annotations

import itertools
import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from libais import clm, errors, evs
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.programs import compiled
from tests.harness.rings import Rings

STOCK = 3


@pytest.fixture
def ring(rings: Rings) -> Cluster:
    need("aas")
    return rings.get("aas", "udpu")


@pytest.fixture
def trackers(ring: Cluster) -> Iterator[dict[int, clm.Handle]]:
    with ExitStack() as stack:
        handles = {}
        for node in ring.of_kind("aisexec"):
            with inside(node):
                handles[node.nodeid] = stack.enter_context(clm.Handle(retry_for=TIMEOUT))
        yield handles


@pytest.fixture
def members(ring: Cluster) -> Iterator[dict[int, evs.Handle]]:
    """Provide an EVS handle on each aisexec node, joined to the group "all"."""
    with ExitStack() as stack:
        handles = {}
        for node in ring.of_kind("aisexec"):
            with inside(node):
                handles[node.nodeid] = stack.enter_context(evs.Handle(retry_for=TIMEOUT))
            handles[node.nodeid].join("all")
        yield handles


def await_members(handle: clm.Handle, *nodeids: int) -> clm.View:
    """Return the first view with exactly these members that the tracking handle receives."""
    for view in handle.events(TIMEOUT):
        assert isinstance(view, clm.View)
        if {node.nodeid for node in view.members} == set(nodeids):
            return view
    raise AssertionError(f"no view of nodes {nodeids}")


def test_views_are_the_same_everywhere(ring: Cluster, trackers: dict[int, clm.Handle]) -> None:
    views = [handle.cluster_track(clm.Track.CURRENT | clm.Track.CHANGES) for handle in trackers.values()]
    assert views[0] == views[1]
    before = {node.nodeid: node for node in views[0].members}
    assert [(n, before[n].name, before[n].address) for n in sorted(before)] == [
        (n, f"node{n}", f"10.77.0.{n}") for n in (1, 2, 3)
    ]
    assert 0 < before[1].boot_timestamp < time.time()
    assert before[STOCK].boot_timestamp == 0
    ring.partition([1], [2, STOCK])
    assert [node.nodeid for node in await_members(trackers[1], 1).left] == [2, STOCK]
    assert [node.nodeid for node in await_members(trackers[2], 2, STOCK).left] == [1]
    assert not trackers[1].cluster_node_get(2).member
    ring.heal()
    merged = [await_members(handle, 1, 2, STOCK) for handle in trackers.values()]
    assert {node.nodeid for view in merged for node in view.joined} == {1, 2, STOCK}
    views = [handle.cluster_track() for handle in trackers.values()]
    assert views[0] == views[1]
    assert views[0].number >= merged[0].number > max(node.initial_view_number for node in before.values())


def test_calls_of_the_membership_service(ring: Cluster, trackers: dict[int, clm.Handle]) -> None:
    handle = trackers[1]
    handle.cluster_node_get_async(5, 2)
    handle.cluster_node_get_async(6, 4711)
    found = list(itertools.islice(handle.events(TIMEOUT), 2))
    assert found == [clm.NodeFound(5, handle.cluster_node_get(2)), clm.NodeFound(6, None)]
    with pytest.raises(errors.InvalidParamError):
        handle.cluster_node_get(4711)
    with pytest.raises(errors.NotExistError):
        handle.cluster_track_stop()
    handle.cluster_track(clm.Track.CHANGES)
    handle.cluster_track_stop()
    printed = ring[1].run([compiled("clm_errors")]).splitlines()
    assert printed == [
        "saClmClusterTrack | more members than numberOfItems | SA_AIS_ERR_NO_SPACE",
        "numberOfItems 3",
    ]


def test_messages_and_configurations_come_in_one_order(
    ring: Cluster, members: dict[int, evs.Handle]
) -> None:
    """Each partition continues alone. Both receive the same messages before the split and after the merge."""
    history: dict[int, list[evs.Event]] = {nodeid: [] for nodeid in members}

    def listen(nodeid: int, *last: evs.Event) -> None:
        missing = set(last)
        for event in members[nodeid].events(TIMEOUT):
            history[nodeid].append(event)
            missing.discard(event)
            if not missing:
                return
        raise AssertionError(f"node {nodeid} does not get {missing} behind {history[nodeid][-3:]}")

    def send(sender: int, text: str, count: int) -> evs.Event:
        """Send `count` messages and return the delivery event of the last."""
        for number in range(count):
            guarantee = evs.Guarantee.SAFE if number % 2 else evs.Guarantee.AGREED
            message = f"{text} {sender} {number}".encode()
            members[sender].mcast_joined(message, guarantee)
        return evs.Deliver(sender, message)

    def everybody_says(text: str) -> None:
        last = [send(sender, text, 50) for sender in members]
        for receiver in members:
            listen(receiver, *last)

    everybody_says("together")
    together = [[e for e in events if isinstance(e, evs.Deliver)] for events in history.values()]
    assert together[0] == together[1]
    assert len(together[0]) == 100
    ring.partition([1], [2, STOCK])
    ring.wait_formed([1])
    ring.wait_formed([2, STOCK])
    for nodeid in members:
        history[nodeid].clear()
        listen(nodeid, send(nodeid, "alone", 2))
    transitional, regular = (e for e in history[1] if isinstance(e, evs.ConfigChange))
    assert (transitional.transitional, transitional.members, transitional.left) == (True, (1,), (2, STOCK))
    assert (regular.transitional, regular.members, regular.ring_id) == (False, (1,), transitional.ring_id)
    assert members[1].membership_get() == evs.Membership(1, (1,))
    ring.heal()
    ring.wait_formed()
    for nodeid in members:
        history[nodeid].clear()
    everybody_says("again")
    configurations = {n: [e for e in history[n] if isinstance(e, evs.ConfigChange)][-1] for n in members}
    assert configurations[1].members == configurations[2].members == (1, 2, STOCK)
    assert configurations[1].ring_id == configurations[2].ring_id
    again = [events[events.index(configurations[n]) + 1 :] for n, events in history.items()]
    assert again[0] == again[1]
    assert len(again[0]) == 100


def test_limits_of_messages(members: dict[int, evs.Handle]) -> None:
    sender, receiver = members[1], members[2]
    assert isinstance(next(receiver.events(TIMEOUT)), evs.ConfigChange)
    sender.mcast_groups(["all", b"other"], [b"x" * 100, bytes(evs.MESSAGE_MAX - 100)])
    received = next(receiver.events(TIMEOUT))
    assert isinstance(received, evs.Deliver)
    assert received.message == b"x" * 100 + bytes(evs.MESSAGE_MAX - 100)
    with pytest.raises(errors.TooBigError):
        sender.mcast_joined(bytes(evs.MESSAGE_MAX + 1))
    with pytest.raises(errors.TooManyGroupsError):
        sender.mcast_groups(["all"] * 61, b"")
    with pytest.raises(errors.NameTooLongError):
        sender.join("x" * 33)
    with pytest.raises(errors.NotExistError):
        sender.leave("all", "other")
