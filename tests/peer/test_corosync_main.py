"""Tests with corosync's main branch, which has extra quorum device information and no zero copy."""

from __future__ import annotations

import sys

import pytest

from libais import cpg, errors, votequorum
from tests.conftest import NewCluster
from tests.harness.cluster import Cluster
from tests.harness.inside import inside
from tests.harness.node import ROOT, TIMEOUT, MainNode
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

OURS, MAIN = 1, 2


@pytest.fixture
def cluster(new_cluster: NewCluster) -> Cluster:
    cluster = new_cluster("am")
    cluster.start()
    return cluster


def device(cluster: Cluster, nodeid: int) -> votequorum.Handle:
    with inside(cluster[nodeid]):
        handle = votequorum.Handle(retry_for=TIMEOUT)
    handle.qdevice_register("judge")
    return handle


def listed(cluster: Cluster, nodeid: int) -> str:
    """Return the node list that the main branch's corosync-quorumtool prints on the node."""
    return cluster[nodeid].run([*MainNode.program("corosync-quorumtool"), "-l"])


def next_extra_info(handle: votequorum.Handle) -> votequorum.ExtraInfoChange:
    """Return the next ExtraInfoChange event."""
    return next(
        event for event in handle.events(TIMEOUT) if isinstance(event, votequorum.ExtraInfoChange)
    )


def test_extra_device_information_reaches_both_kinds_of_nodes(cluster: Cluster) -> None:
    with device(cluster, OURS) as ours, device(cluster, MAIN) as main:
        for handle in ours, main:
            assert handle.qdevice_extra_info(OURS) == b""
            handle.trackstart(votequorum.Track.CHANGES_ONLY)
        for own, handle, text in ((OURS, ours, b"of ours\0"), (MAIN, main, b"of main\0")):
            handle.set_qdevice_extra_info(text)
            for other in ours, main:
                assert next_extra_info(other) == votequorum.ExtraInfoChange(0, own, text)
                assert other.qdevice_extra_info(own) == text
                assert other.getinfo(own).flags & votequorum.InfoFlag.QDEVICE_HAS_EXTRA_INFO
        for nodeid in OURS, MAIN:
            assert "node1 [of ours]" in listed(cluster, nodeid)
            assert "node2 [of main]" in listed(cluster, nodeid)
            own_tool = [sys.executable, "-m", "aisexec_tools.corosync.quorumtool", "-l"]
            assert cluster[nodeid].run(own_tool) == listed(cluster, nodeid)
        for handle in ours, main:
            with pytest.raises(errors.NotExistError):
                handle.qdevice_extra_info(77)
        # A node that joins later receives the information during synchronisation.
        cluster[MAIN].stop()
        cluster.wait_formed([OURS])
        cluster.start()
        wait_until(lambda: "node1 [of ours]" in listed(cluster, MAIN), TIMEOUT, "the information is listed")
        ours.qdevice_unregister("judge")
        wait_until(lambda: "[of ours]" not in listed(cluster, MAIN), TIMEOUT, "the information is removed")


SEND = """
from ctypes import *
library, handle, buffer = CDLL("{root}/libais/lib/libais.so.1"), c_uint64(), c_void_p()
print(library.cpg_initialize(byref(handle), None))
name = (c_uint32 * 33)(4, 0x6f72657a)
print(library.cpg_join(handle, byref(name)))
print(library.cpg_zcb_alloc(handle, c_size_t(100), byref(buffer)))
memmove(buffer, b"from C", 6)
print(library.cpg_zcb_mcast_joined(handle, 2, buffer, c_size_t(6)))
print(library.cpg_zcb_free(handle, buffer))
print(library.cpg_finalize(handle))
"""


def test_zero_copy_calls_work_on_a_daemon_without_zero_copy(cluster: Cluster) -> None:
    with inside(cluster[OURS]):
        receiver = cpg.Handle(retry_for=TIMEOUT)
    with inside(cluster[MAIN]):
        sender = cpg.Handle(retry_for=TIMEOUT)
    with receiver, sender:
        receiver.join("zero")
        sender.join("zero")
        with sender.zcb_alloc(100) as buffer:
            buffer.data[:11] = b"from Python"
            sender.zcb_mcast_joined(buffer, 11)
        assert cluster[MAIN].run([sys.executable, "-c", SEND.format(root=ROOT)]).split() == ["1"] * 6
        messages = (event.message for event in receiver.events(TIMEOUT) if isinstance(event, cpg.Deliver))
        assert [next(messages), next(messages)] == [b"from Python", b"from C"]
