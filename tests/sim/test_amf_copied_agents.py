"""A copy of the agent Filesystem or ZFS under another provider mounts an exclusive disk."""

import pytest

from aisexec.services.base.messages import OLDEST_LEVEL
from tests.harness.failover import Failover
from tests.harness.shared.sim.amf_disks import confirm_off, waits
from tests.harness.shared.sim.configurations import service_on

FILESYSTEM = "agent = ocf:local:Filesystem device=/dev/sdb directory=/srv"


@pytest.mark.parametrize("step", [FILESYSTEM, "agent = ocf:local:ZFS pool=tank"])
def test_takeover_waits_for_proof(step):
    cluster = Failover(f"service files {{\n {step}\n run = /bin/program\n}}\n").start()
    assert cluster.runs("files", "alpha")
    cluster.pass_time(1)
    cluster.node("alpha").power_off()
    assert waits(cluster)
    confirm_off(cluster, "alpha")
    assert cluster.runs("files", "beta")


@pytest.mark.parametrize("has_previous_release", [False, True])
def test_services_claim_its_disk(has_previous_release):
    first = service_on("a", "alpha beta", f"{FILESYSTEM}\n run = /bin/program a")
    second = service_on("b", "beta alpha", FILESYSTEM.replace("/srv", "/mnt") + "\n run = /bin/program b")
    cluster = Failover(first + second)
    cluster.node("gamma").is_previous_release = has_previous_release
    cluster.start().pass_time(10)
    assert (cluster.engine().context.protocol_level == OLDEST_LEVEL) is has_previous_release
    assert len(cluster.running("a") + cluster.running("b")) == 1
