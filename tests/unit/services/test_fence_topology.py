"""The fence devices are parsed once for each state of cmap."""

from aisexec.icmap import Icmap, text
from aisexec.services.fencing.fence_topology import DEVICE_PREFIX, UNFENCING_AGENTS_KEY, Target, Topology

ALPHA = Target(1, "alpha")


def test_device_is_reused_until_a_key_is_added_changed_or_deleted():
    values = Icmap()
    values.set(f"{DEVICE_PREFIX}0.agent", text("fence_apc"))
    topology = Topology(values)

    def device():
        ((found,),) = topology.levels(ALPHA)
        return found

    assert device() is device()
    assert device().cuts_power
    values.set(UNFENCING_AGENTS_KEY, text("fence_apc"))
    assert not device().cuts_power
    values.set(f"{DEVICE_PREFIX}0.agent", text("fence_ipmilan"))
    assert device().program == "fence_ipmilan"
    values.delete(f"{DEVICE_PREFIX}0.agent")
    assert not topology.devices(ALPHA)
    assert not topology.levels(ALPHA)
