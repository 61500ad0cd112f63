"""Checks that Pacemaker 2.1 on aisexec sees the nodes, and starts, moves and stops a resource group."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.drop_in.cluster import DropInCluster
from tests.drop_in.needs import missing
from tests.drop_in.pacemaker import GROUP, TIMEOUT, Pacemaker
from tests.harness.config_file import Settings, encryption

TWO = os.environ.get("AISEXEC_PACEMAKER_TWO", "ss aa as").split()
THREE = os.environ.get("AISEXEC_PACEMAKER_THREE", "sss aaa aas").split()
"""The kinds of nodes (s: corosync, a: aisexec). The corosync-only mixes validate the tests themselves."""


def check_no_errors(cluster: DropInCluster) -> None:
    """Assert that no aisexec daemon logged an error."""
    assert {node: node.logged_errors() for node in cluster.nodes.values() if node.logged_errors()} == {}


@pytest.fixture
def pacemaker(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Pacemaker]:
    """Provide a cluster of the kinds in `request.param`, with Pacemaker started on all nodes."""
    mix: str = request.param
    if reason := missing("pacemaker", mix):
        pytest.skip(reason)
    two: dict[str, object] = {"two_node": 1} if len(mix) == 2 else {}
    with DropInCluster(mix, tmp_path, Settings(quorum=two)) as cluster:
        cluster.start()
        pacemaker = Pacemaker(cluster)
        pacemaker.configure()
        for nodeid in cluster.nodes:
            pacemaker.start(nodeid)
        yield pacemaker
        check_no_errors(cluster)


def home_of(pacemaker: Pacemaker, name: str) -> int:
    """Return the id of the node with this name."""
    return next(nodeid for nodeid, node in pacemaker.cluster.nodes.items() if node.name == name)


def really_running(pacemaker: Pacemaker) -> dict[int, set[str]]:
    """Return the resources that run on each node, according to the Dummy agent's state files."""
    return {
        nodeid: {path.stem.removeprefix("Dummy-") for path in node.machine.path("run").rglob("Dummy-*.state")}
        for nodeid, node in pacemaker.cluster.nodes.items()
        if node.machine.up
    }


def check_really_running(pacemaker: Pacemaker, home: int) -> None:
    """Assert that the whole group runs on `home` (0: on no node) and nothing runs elsewhere."""
    found = really_running(pacemaker)
    assert found == {nodeid: set(GROUP) if nodeid == home else set() for nodeid in found}


@pytest.mark.parametrize("pacemaker", TWO, indirect=True)
def test_two_nodes(pacemaker: Pacemaker) -> None:
    cluster = pacemaker.cluster
    home = home_of(pacemaker, pacemaker.wait([1, 2]).home)
    check_really_running(pacemaker, home)
    other = 3 - home

    # The active machine loses power.
    cluster[home].machine.cut_power()
    assert home_of(pacemaker, pacemaker.wait([other]).home) == other
    check_really_running(pacemaker, other)

    # It rejoins, and the group does not fail back.
    cluster[home].start()
    cluster.wait_together([1, 2])
    pacemaker.start(home)
    assert home_of(pacemaker, pacemaker.wait([1, 2]).home) == other

    # Stop Pacemaker first, because it vetoes a shutdown of the daemon.
    shut_down = ["corosync-cfgtool", "-H"]
    assert "Could not shutdown (error = 10)" in cluster[other].machine.run(shut_down)
    assert pacemaker.stop(other) == 0
    cluster[other].machine.run(shut_down)
    assert cluster[other].wait_ended() == 0
    assert home_of(pacemaker, pacemaker.wait([home]).home) == home
    check_really_running(pacemaker, home)


@pytest.mark.parametrize("pacemaker", THREE, indirect=True)
def test_three_nodes(pacemaker: Pacemaker) -> None:
    cluster = pacemaker.cluster
    home = home_of(pacemaker, pacemaker.wait([1, 2, 3]).home)
    check_really_running(pacemaker, home)

    cluster[home].machine.cut_power()
    left = sorted({1, 2, 3} - {home})
    second = home_of(pacemaker, pacemaker.wait(left).home)
    check_really_running(pacemaker, second)

    # One node of three is inquorate, so it must stop its resources and start no others.
    first = next(nodeid for nodeid in left if nodeid != second)
    cluster[first].machine.cut_power()
    pacemaker.wait([second], running=False, quorate=False)
    check_really_running(pacemaker, home=0)

    for nodeid in (home, first):
        cluster[nodeid].start()
    cluster.wait_together([1, 2, 3])
    for nodeid in (home, first):
        pacemaker.start(nodeid)
    pacemaker.wait([1, 2, 3])


@pytest.mark.parametrize("pacemaker", TWO, indirect=True)
def test_daemon_is_killed(pacemaker: Pacemaker) -> None:
    cluster = pacemaker.cluster
    home = home_of(pacemaker, pacemaker.wait([1, 2]).home)
    other = 3 - home
    cluster[home].kill()
    assert home_of(pacemaker, pacemaker.wait([other]).home) == other

    # pacemakerd reconnects and restarts its subdaemons.
    cluster[home].start()
    cluster.wait_together([1, 2])
    # Pacemaker finds the resources that kept running there, and recovers them to a single copy.
    cluster.wait_for(
        lambda: sorted(map(len, really_running(pacemaker).values())) == [0, len(GROUP)],
        TIMEOUT,
        "the group runs once",
    )
    check_really_running(pacemaker, home_of(pacemaker, pacemaker.wait([1, 2]).home))


@pytest.mark.parametrize("pacemaker", THREE, indirect=True)
def test_partition(pacemaker: Pacemaker) -> None:
    cluster = pacemaker.cluster
    home = home_of(pacemaker, pacemaker.wait([1, 2, 3]).home)
    others = sorted({1, 2, 3} - {home})
    cluster.partition({home}, others)
    pacemaker.wait([home], running=False, quorate=False)
    second = home_of(pacemaker, pacemaker.wait(others).home)
    check_really_running(pacemaker, second)
    cluster.heal()
    home = home_of(pacemaker, pacemaker.wait([1, 2, 3]).home)
    check_really_running(pacemaker, home)


@pytest.mark.parametrize("mix", THREE)
def test_node_is_added(mix: str, tmp_path: Path) -> None:
    if reason := missing("pacemaker", mix):
        pytest.skip(reason)
    with DropInCluster(mix, tmp_path) as cluster:
        cluster.configure([1, 2])
        cluster.start([1, 2])
        pacemaker = Pacemaker(cluster)
        pacemaker.configure()
        for nodeid in (1, 2):
            pacemaker.start(nodeid)
        home = home_of(pacemaker, pacemaker.wait([1, 2]).home)

        # Add node 3 to the running cluster by a reload.
        cluster.configure([1, 2, 3])
        cluster[1].machine.run(["corosync-cfgtool", "-R"])
        cluster[3].start()
        cluster.wait_together([1, 2, 3])
        pacemaker.start(3)
        assert home_of(pacemaker, pacemaker.wait([1, 2, 3]).home) == home

        cluster[home].machine.cut_power()
        pacemaker.wait({1, 2, 3} - {home})
        check_no_errors(cluster)


@pytest.mark.parametrize(("mix", "transport"), [("ss", "udpu"), ("sss", "knet")])
def test_nodes_are_replaced_one_by_one(mix: str, transport: str, tmp_path: Path) -> None:
    """The running cluster migrates from corosync to aisexec and back, with the same /var/lib and /etc."""
    if reason := missing("pacemaker", "sa"):
        pytest.skip(reason)
    settings = Settings(transport=transport)
    if transport == "knet":
        settings.links = 2
        settings.totem |= encryption(tmp_path)
    else:
        settings.quorum["two_node"] = 1
    with DropInCluster(mix, tmp_path, settings) as cluster:
        cluster.start()
        pacemaker = Pacemaker(cluster)
        pacemaker.configure()
        for nodeid in cluster.nodes:
            pacemaker.start(nodeid)
        everybody = sorted(cluster.nodes)
        home = home_of(pacemaker, pacemaker.wait(everybody).home)
        for kind in "as":
            for nodeid in everybody:
                assert pacemaker.stop(nodeid) == 0
                assert cluster[nodeid].stop() == 0
                # After a clean stop, the other nodes keep quorum and their resources.
                now = home_of(pacemaker, pacemaker.wait(set(everybody) - {nodeid}).home)
                assert home in (now, nodeid)
                cluster[nodeid].kind = kind
                cluster[nodeid].start()
                cluster.wait_together(everybody)
                pacemaker.start(nodeid)
                home = home_of(pacemaker, pacemaker.wait(everybody).home)
                assert home == now
            if kind == "a":
                check_no_errors(cluster)
