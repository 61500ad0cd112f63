"""Two servers with a fence device move a disk that has bind mounts, or other mounts inside it."""

import pytest

from aisexec.services.failover.amf.runner.mount_probes import INTERVAL
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.guard.bystanders import disturb
from tests.harness.failover import Failover, QuorumOptions
from tests.harness.shared.sim.amf_disks import FILES, health
from tests.harness.shared.sim.configurations import FENCE

NOTICE = INTERVAL + 3
BIND = " mount = /srv/www /var/www none bind\n"


def started(conf=FILES):
    cluster = Failover(conf, nodes=2, keys=FENCE, quorum=QuorumOptions(two_node=True)).start()
    assert cluster.runs("files", "alpha")
    return cluster, cluster.node("alpha").guard.kernel.mounts


def assert_healthy_and_moves(cluster):
    cluster.pass_time(NOTICE)
    assert health(cluster).state is Health.HEALTHY, health(cluster).reason
    assert cluster.order(Operation.SI_SWAP, "files", "beta") == "OK"
    assert cluster.runs("files", "beta", within=3)
    assert cluster.node("alpha").powered


@pytest.mark.parametrize(("source", "directory"), [("/srv/www", "/srv/copy"), ("tmpfs", "/srv/tmp")])
def test_idle_mount_does_not_hold_up_a_move(source, directory):
    cluster, mounts = started()
    mounts.mount(source, directory, is_bind=source != "tmpfs")
    assert_healthy_and_moves(cluster)


@pytest.mark.parametrize(("operation", "node"), [(Operation.RESTART, "alpha"), (Operation.SI_SWAP, "beta")])
def test_status_warns_of_a_hand_made_bind_mount_and_the_history_names_its_unmount(operation, node):
    cluster, mounts = started()
    mounts.mount("/srv/mysql", "/var/lib/mysql", is_bind=True)
    cluster.pass_time(NOTICE)
    assert health(cluster).state is Health.DEGRADED
    assert health(cluster).reason == (
        "On alpha, /var/lib/mysql is a bind mount that a stop removes and no start restores:"
        " make it a mount step."
    )
    assert cluster.order(operation, "files") == "OK"
    cluster.pass_time(3)
    assert cluster.running("files") == [node]
    named = [(event.node, event.text) for event in cluster.read_events("files", at="beta") if event.output]
    assert named == [("alpha", "stop of step mount removed a mount that no step holds: /var/lib/mysql")]


def test_status_warns_of_an_rbind_until_its_advice_is_followed():
    cluster, mounts = started()
    disturb(cluster.node("alpha").guard.driver, mounts.at("/srv"), "rbind")
    cluster.pass_time(NOTICE)
    assert health(cluster).state is Health.DEGRADED
    assert health(cluster).reason == (
        "On alpha, mount would fail to stop, because an unmount would propagate to /run/lock:"
        " run mount --make-rslave /srv/run."
    )
    mounts.make_private(mounts.at("/srv/run"))
    assert_healthy_and_moves(cluster)
    assert mounts.is_mounted("/run/lock")


@pytest.mark.parametrize(
    "conf",
    [
        FILES.replace(" run", f"{BIND} mount = /dev/sdc /srv/log\n run"),
        f"{FILES}service web {{\n{BIND} with = files\n after = files\n}}\n",
    ],
    ids=["later steps", "follower"],
)
def test_steps_that_stop_first_cause_no_warning(conf):
    cluster, mounts = started(conf)
    assert cluster.wait(lambda: mounts.is_mounted("/var/www"), 5)
    assert_healthy_and_moves(cluster)


def test_status_warns_of_the_bind_mount_of_an_unrelated_service():
    cluster, _ = started()
    cluster.reload(f"{FILES}service web {{\n{BIND} nodes = alpha\n}}\n")
    cluster.pass_time(NOTICE)
    assert "another step holds /var/www" in health(cluster).reason
