"""The setups that docs/operating/patroni.md compares. Their base class has only one fence device."""

from __future__ import annotations

import re

from tests.drop_in.debian import DebianMachine
from tests.drop_in.year import fence_devices
from tests.drop_in.year.patroni_recipe import CONFIG, PatroniRecipe
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT, Servers
from tests.harness.reader import Page, init_cluster

WITHOUT_DATABASE = """\
systemctl disable --now postgresql 'postgresql@15-main' patroni
rm -rf /lib/systemd/system/patroni*.service /etc/init.d/patroni* /opt/patroni /usr/lib/postgresql
userdel --force postgres
systemctl daemon-reload
"""
"""Makes a machine of the servers' kind look as if it never had their packages."""


class TwoServers(PatroniRecipe):
    """Two servers with a direct cable, management boards, and outlets as the second fence level."""

    links = 2

    def prepare(self, machine: DebianMachine) -> None:
        super().prepare(machine)
        fence_devices.install(machine)

    def write_config(self, machine: DebianMachine) -> None:
        super().write_config(machine)
        file = machine.path(CONFIG)
        file.write_text(re.sub(r"\d+ +# with two fence levels: ", "", file.read_text()))

    def configure_cluster(self, servers: Servers) -> None:
        command = self.block("aisctl init --name shop alpha=192.0.2.1,").strip()
        command = command.replace("198.51.100", servers.network.subnets[1])
        init_cluster({name: servers[name] for name in PAIR}, command, self.with_fencing)

    def with_fencing(self, text: str) -> str:
        return text + self.block("fence_levels:")

    def with_fence_for_spare(self, text: str) -> str:
        """Its board and its outlet have the numbers after those of beta."""
        return re.sub(r"( +)node: beta (.*)2\n", rf"\g<0>\1node: {SPARE} \g<2>3\n", text)


class ThirdNode(PatroniRecipe):
    """Two servers with management boards, and a node that only votes."""

    voters = (SPARE,)
    has_third_vote = True

    def configure_cluster(self, servers: Servers) -> None:
        servers[SPARE].run(WITHOUT_DATABASE, TIMEOUT)
        servers.install(SPARE)
        Page(self.name, servers).type("useradd", SPARE)
        for name in self.nodes:
            fence_devices.install(servers[name])
        init_cluster(servers.machines, self.block(f" {SPARE}=").strip(), self.with_fencing)

    def with_fencing(self, text: str) -> str:
        return text + self.block("fence_required: no")

    def services(self) -> str:
        page = self._page.read_text()
        (line,) = re.findall(r"Add `(nodes = .*?)` to each service", page)
        text = super().services()
        for block, use in re.findall(r"leave out the block `(.*?)` and the line `(.*?)`", page):
            text = re.sub(rf"{block} \{{[^}}]*\}}\n| +{use}\n", "", text)
        return re.sub(r"^service .*\n", rf"\g<0>    {line}\n", text, flags=re.M)


class QuorumDevice(PatroniRecipe):
    """Two servers without fencing, as in quorum-device.md. The third machine is that page's witness."""

    has_third_vote = True

    def configure_cluster(self, servers: Servers) -> None:
        page, both = Page("quorum-device", servers), " ".join(PAIR)
        servers[SPARE].run(WITHOUT_DATABASE, TIMEOUT)
        for machine in servers.machines.values():
            machine.run(f"echo {servers[SPARE].host.address} witness >>/etc/hosts")
        page.type("apt-get install corosync-qnetd", SPARE, keys="y\n")
        page.type_at_once("apt-get install corosync-qdevice", both, keys="y\n")
        init_cluster({name: servers[name] for name in PAIR}, page.command("aisctl init"))
        page.type("corosync-qdevice-net-certutil -Q", PAIR[0])
        page.type("systemctl enable --now corosync-qnetd", SPARE)
        page.type("systemctl enable --now corosync  ", both)
        page.type("systemctl enable --now corosync-qdevice", both)


SETUPS = {"two-servers": TwoServers, "third-node": ThirdNode}
"""The setups that the page recommends, which play the year."""
