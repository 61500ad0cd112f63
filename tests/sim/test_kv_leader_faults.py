"""The lease of `kv.leader_key` under faults and at a shutdown, with all checkers."""

import pytest

from aisexec.services.data.kv.engine import KeyValue
from aisexec_ipc import kv
from aisexec_ipc.state_keys import COPYING
from aisexec_tools.sim.services.kv.recorded import observed
from tests.conftest import variant
from tests.harness.shared.sim.catching_up import FILLED, THREE, TWO, state_of
from tests.harness.shared.sim.kv_plans import checked, simulate

LEASE = 7
POWER = "amf.fence=/bin/power-off"
STORAGE = "amf.fence_device.0.name=disk amf.fence_device.0.agent=fence_scsi"
LEAD = "2 use 1 11 kv\n2 use 2 12 kv\n2 kv.lead 1 11 leader 1 300 7\n"


def plan(cluster, steps, keys=""):
    """Node 1 leads from 2 s on, and node 2 reads the store at the end."""
    end = "24 use 2 13 kv\n24 kv.read 2 13\nheal 25\n"
    return simulate(f"{cluster}keys kv.leader_key=leader {keys}\n{LEAD}{steps}{end}")


def keeps_lease(simulation):
    """Run all checkers, and return whether the lease exists, on which all running nodes must agree."""
    calls = checked(simulation)
    leases = [call.result.leases for call in calls if isinstance(call.request, kv.ListLeases)][-1]
    for node in simulation.network.nodes.values():
        assert not node.up or tuple(node.executive.services[KeyValue.id].replica.store.leases) == leases
    return LEASE in leases


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("cluster", "steps", "keys", "lasts"),
    [
        (THREE, "3 partition 1/2,3 15\n", POWER, False),
        (THREE, "3 partition 1/2,3 15\n", STORAGE, True),
        (TWO, "3 leave 1\n", POWER, True),
        (TWO, "3 leave 1\n5 unplug 1\n6 confirm-off 2 1\n", "", False),
        ("0 release 3 previous\n" + THREE, "3 unplug 1\n", POWER, False),
        (THREE, "3 unplug 1\n7 crash 2\n7 crash 3\n8 start 2\n8 start 3\n15 confirm-off 2 1\n", "", True),
        (TWO, "3 kv.renew 2 12 7\n4 unplug 1\n15 start 1\n19 use 1 14 kv\n19 kv.renew 1 14 7\n", POWER, True),
    ],
    ids=["fence", "storage-fence", "clean-stop", "stop-and-off", "old-member", "restarts", "reboot"],
)
def test_only_proof_of_power_off_ends_the_lease(cluster, steps, keys, lasts):
    assert keeps_lease(plan(cluster, steps, keys)) == lasts


def test_node_that_is_copying_the_store_repeats_the_end():
    five = THREE.replace("nodes 1 2 3", "nodes 1 2 3 4 5") + "0 start 4\n0 start 5\n"
    steps = "3 slow-data 2 0.3\n3 slow-data 1 0.3\n3 lose 5\n6 start 5\n7 kv.renew 1 11 7\n7.2 unplug 1\n"
    simulation = plan(five + FILLED, steps + "10 confirm-off 2 1\n")
    state = state_of(simulation, 5, 10.05)
    assert not keeps_lease(simulation)
    assert state == [(True, COPYING)]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("step", [2, *(variant(step) for step in range(-2, 14) if step != 2)])
@pytest.mark.parametrize("cluster", [TWO, THREE], ids=["two", "three"])
@pytest.mark.parametrize("fault", ["kv.renew 2 12 7", "start 1", "crash 2", "unplug 2", "restart 2 0.2"])
def test_end_is_interrupted_at_every_step(fault, cluster, step):
    """Whether the lease ends depends on the moment. The checkers and the rebooted leader must agree."""
    steps = f"3 unplug 1\n8 confirm-off 2 1\n{8 + 0.0003 * step * abs(step):.4f} {fault}\n"
    simulation = plan(cluster, steps + "12 start 1\n12 start 2\n18 use 1 14 kv\n18 kv.renew 1 14 7\n")
    lasts = keeps_lease(simulation)
    (renewal,) = (call for call in observed(simulation.network.history).calls if 18 <= call.began < 24)
    assert bool(renewal.result.ttl) == lasts


@pytest.mark.parametrize("cluster", [TWO, THREE], ids=["two", "three"])
def test_leader_can_release_its_key_while_its_node_stops_its_services(cluster):
    simulation = plan(cluster, "3 stop 1 4\n5 kv.renew 1 11 7\n6 kv.delete 1 11 leader m\n", POWER)
    renewal, deletion = (call for call in checked(simulation) if 5 <= call.began < 24)
    assert (renewal.result.ttl, deletion.result.total) == (300, 1)
