from aisexec.sim.cluster.fence_devices import FenceDevices

Outlets = FenceDevices  # HANDOFF
