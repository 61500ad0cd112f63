"""`aisctl status --wait` and `config apply` succeed in the routine steps of a playbook."""

from __future__ import annotations

import pytest

from aisexec.config.editing import CorosyncFile, add_node
from aisexec.services.failover.amf.engine import Amf
from aisexec_tools.sim.operations import files
from tests.sim.scripted import Scripted

COPIES = "service app {\n copies = all\n run = /bin/program\n}\n"
FAILBACK = "service db {\n nodes = node1 node2 node3\n failback = 600\n run = /bin/program\n}\n"


@pytest.mark.parametrize("on", [1, 3])
def test_status_waits_for_the_copy_on_a_rebooted_node(on):
    cluster = Scripted(COPIES)
    cluster.shut_down(3)
    node = cluster.nodes[3]

    def boot():
        node.start()
        # A real node needs seconds to find out what runs on it.
        supervisor = node.executive.services[Amf.id]._supervisor
        supervisor.node_reports.delay(4.0, supervisor.recheck)

    cluster.site.do(boot)
    cluster.run("status --wait", on)


@pytest.mark.parametrize("on", [1, 3])
def test_status_waits_until_a_rebuilt_node_uses_the_services(on):
    cluster = Scripted(COPIES)
    cluster.shut_down(3)
    node = cluster.nodes[3]
    cluster.site.do(node.replace_disk)
    del node.texts["amf.conf"]
    cluster.site.do(node.start)
    cluster.run("status --wait", on)


def test_status_does_not_wait_for_a_file_that_no_node_will_send():
    cluster = Scripted(COPIES)
    cluster.shut_down(3)
    del cluster.nodes[3].texts["amf.conf"]  # the state directory shows that this was a manual edit
    cluster.site.do(cluster.nodes[3].start)
    assert "node3: faulty" in cluster.run("status --wait", status=1).output


@pytest.mark.parametrize(("line", "status"), [("node standby node3", 0), ("maintenance on", 1)])
def test_status_does_not_wait_for_a_copy_that_an_operator_holds_back(line, status):
    cluster = Scripted(COPIES)
    cluster.run(line)
    cluster.shut_down(3)
    cluster.site.do(cluster.nodes[3].start)
    cluster.run("status --wait", status=status)


def test_status_does_not_wait_for_the_retry_of_a_failed_copy():
    cluster = Scripted(COPIES)
    cluster.shut_down(3)
    cluster.site.do(cluster.nodes[3].start)
    cluster.nodes[3].guard.inject("fail", "app", 1000.0)
    cluster.run("status --wait", status=1)


def test_status_does_not_wait_for_a_failback_delay():
    cluster = Scripted(FAILBACK)
    cluster.shut_down(1)
    cluster.site.do(cluster.nodes[1].start)
    cluster.run("status --wait")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("services", [COPIES, COPIES + FAILBACK], ids=["same", "changed"])
def test_apply_succeeds_if_the_added_node_joins_at_once(seed, services):
    cluster = Scripted(COPIES, seed)
    file = CorosyncFile(cluster.nodes[1].texts["corosync.conf"])
    add_node(file, "node4", [files.address_of(4)], 4)
    cluster.files = {"corosync.conf": files.with_fence_devices(file.text), "amf.conf": services}
    new = cluster.nodes[4]
    new.texts = {"corosync.conf": cluster.files["corosync.conf"]}
    cluster.site.do(new.start)
    slow = cluster.nodes[2]
    read = slow._on_configuration_read

    def install_after_the_join(serial, task):
        if task.installs and 4 not in slow.executive.totem.core.memb:
            cluster.site.later(0.1, lambda: install_after_the_join(serial, task))
        else:
            slow.process.do(lambda: read(serial, task))

    slow._on_configuration_read = install_after_the_join
    cluster.run("config apply corosync.conf amf.conf", on=seed)
    assert all(cluster.nodes[nodeid].texts == cluster.files for nodeid in (1, 2, 3))
    cluster.run("status --wait")
    assert new.texts == cluster.files


def test_status_waits_until_a_pair_has_admitted_a_third_node():
    cluster = Scripted(FAILBACK.replace(" node3", ""), members="1 2")
    file = CorosyncFile(cluster.nodes[1].texts["corosync.conf"])
    add_node(file, "node4", [files.address_of(4)], 4)
    cluster.files["corosync.conf"] = files.with_fence_devices(file.text)
    cluster.nodes[4].texts = dict(cluster.files)
    cluster.site.do(cluster.nodes[4].start)
    cluster.run("config apply corosync.conf")
    assert cluster.site.wait(10, lambda: 4 in cluster.nodes[1].executive.totem.core.memb)
    cluster.site.wait(0.5)
    assert "not yet added" in cluster.run("status", status=1).output
    cluster.run("status --wait")
