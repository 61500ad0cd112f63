"""Machines from `aisctl init` that run knet with the links and timers of their own corosync.conf."""

from __future__ import annotations

from aisexec.net.knet.settings import KnetSettings
from aisexec_tools.sim.cluster.knet import KnetCarrier, KnetHost
from aisexec_tools.sim.operations import files
from aisexec_tools.sim.operations.machines import ConfiguredNode, Site


class _KnetMachine(ConfiguredNode, KnetHost):
    def knet_settings(self) -> KnetSettings:
        _, _, config = files.evaluate(self.texts, self.nodeid)
        assert config is not None
        assert config.network.knet is not None
        return config.network.knet

    def address_of(self, link: int, nodeid: int) -> str:
        return files.address_of(nodeid)


class KnetSite(Site, KnetCarrier):
    """A site whose only link fails when the plan says so."""

    node_type = _KnetMachine
