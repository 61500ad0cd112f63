"""A simulated cluster that is made from configuration files, with clients of the key-value store."""

from __future__ import annotations

from aisexec.config.explain import check_report, store_report
from aisexec.config.store_pause import longest_pause
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import Assembler, pack_call
from aisexec_tools.sim.cluster.settling import is_synchronised
from aisexec_tools.sim.rehearsal.files import File, Files
from aisexec_tools.sim.rehearsal.fixture import RehearsedCluster
from aisexec_tools.sim.rehearsal.model import _each, read
from tests.harness.config_file import section
from tests.harness.simulated import Client, Cluster

NAMES = ("alpha", "beta", "gamma")
LEADER = b"/service/shop/leader"
KEY = section("kv", {"leader_key": LEADER.decode()})
FENCE = section("amf", {"fence": "/usr/local/sbin/power-off"})
TWO_NODE = "two_node: 1"
DEVICE = "device {{\n votes: 1\n model: net\n timeout: {timeout}\n net {{\n host: witness\n}}\n}}\n"


class StoreClient(Client):
    service = kv.SERVICE_NAME

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._assembler = Assembler()

    def event(self, event):
        if answer := self._assembler.feed(event):
            self.answers.append(answer)

    def ask(self, request, is_local=True):
        return self.call(pack_call(1, request, is_local=is_local)).result


class Servers(RehearsedCluster):
    """A running cluster, made from configuration files, with a client of the store on each node."""

    admit, wait, pass_time = Cluster.admit, Cluster.wait, Cluster.pass_time

    def __init__(self, count=2, quorum=TWO_NODE, rest=FENCE + KEY, amf="", token=1000):
        nodes = "".join(
            section("node", {"nodeid": nodeid, "name": name, "ring0_addr": f"192.0.2.{nodeid}"})
            for nodeid, name in enumerate(NAMES[:count], start=1)
        )
        text = section("totem", {"version": 2, "cluster_name": "shop", "token": token})
        text += section("nodelist", {}, nodes)
        text += section("quorum", {"provider": "corosync_votequorum"}, quorum) + rest
        loaded, model = read(Files(File("corosync.conf", text.encode()), File("amf.conf", amf.encode())))
        assert model is not None, check_report(loaded)
        config = _each(loaded, loaded.values.one("nodelist").all("node"))[0]
        self.predicted = longest_pause(loaded.values, config)
        self.report = store_report(loaded, config)
        super().__init__(model, 1, watchdog=1000.0)
        for node in self.nodes.values():
            node.start()
        nodes = self.nodes
        assert self.wait(lambda: all(is_synchronised(one, tuple(nodes)) for one in nodes.values()), 30)
        self.clients = {one: self.admit(nodes[one], 4000, kv.SERVICE_NAME, StoreClient) for one in nodes}
        self.write(1, b"first", b"1")

    def _named(self, name):
        """A rehearsal takes the names from amf.conf, which may be empty here."""
        return self.nodes[NAMES.index(name) + 1]

    def write(self, nodeid, key, value, lease=0):
        """Repeat a write until the store acknowledges it. Return the seconds that this has taken."""
        began = self.now
        while isinstance(self.clients[nodeid].ask(kv.Put(key, value, lease)), kv.Failure):
            assert self.now < began + 60, "the store does not resume"
            self.pass_time(0.05)
        return self.now - began

    def split(self):
        """Cut the link between two servers, which both reach the fence devices. Return those that stay on."""
        self.split_link([1], 0)
        self.pass_time(15)
        return [nodeid for nodeid, node in self.nodes.items() if node.powered]


SETUPS = {
    "fence": (2, TWO_NODE, FENCE + KEY),
    "quorum-device": (2, DEVICE.format(timeout=5000), KEY),
    "slow-quorum-device": (2, DEVICE.format(timeout=10000), KEY),
    "three": (3, "", KEY),
    "three-and-fence": (3, "", FENCE + KEY),
}
