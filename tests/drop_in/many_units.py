"""Debian machines with many systemd units, under aisexec or Pacemaker.

All units begin on alpha, and can move to beta. A third node only votes.
"""

from __future__ import annotations

import shutil
import time
from contextlib import ExitStack, contextmanager

from aisexec_tools.lab import Network
from tests.drop_in.deb import package_for
from tests.drop_in.debian import DebianMachine
from tests.harness.cluster import prefix
from tests.harness.wait import wait_until

RELEASE = "12"
TIMEOUT = 600.0

CONFIGURATION = """\
totem {{
    version: 2
    cluster_name: many
}}
logging {{
    to_syslog: yes
}}
quorum {{
    provider: corosync_votequorum
}}
nodelist {{
{nodes}}}
"""
NODE = "node {{\n nodeid: {number}\n name: {name}\n ring0_addr: {address}\n quorum_votes: {votes}\n}}\n"
"""Of two nodes, beta has quorum alone, so alpha runs its services under a lease."""

UNIT = """\
[Service]
ExecStart=/bin/sh -c ': >/run/many/%i; exec sleep 1000000'
ExecStopPost=/bin/sh -c ': >/run/many.stopped/%i; echo $$EXIT_STATUS >>/run/many.ended'
"""
PRIMITIVE = (
    '<primitive id="many{0}" class="systemd" type="many@{0}">'
    '<operations><op id="monitor{0}" name="monitor" interval="60s"/></operations></primitive>'
)
LOCATIONS = (
    '<rsc_location id="first" rsc-pattern="many.*" node="alpha" score="100"/>',
    '<rsc_location id="not" rsc-pattern="many.*" node="gamma" score="-INFINITY" resource-discovery="never"/>',
)


class ManyUnits:
    """The cluster under aisexec."""

    STANDBY = "aisctl node standby {}"

    def __init__(self, count, *machines):
        self.count, self.machines = count, machines
        self.alpha, self.beta = machines[:2]

    @classmethod
    @contextmanager
    def running(cls, directory, count, size=2):
        with ExitStack() as undo:
            network, machines, nodes = undo.enter_context(Network(prefix())), [], ""
            for number, name in enumerate(("alpha", "beta", "gamma")[:size], 1):
                host = network.add_host(number)
                machines.append(DebianMachine(name, host, directory / name, RELEASE))
                votes = number if size == 2 else 1
                nodes += NODE.format(number=number, name=name, address=host.address, votes=votes)
            for machine in machines:
                # Otherwise Debian's example cluster would start, and have to be stopped.
                units = machine.directory / "upper/etc/systemd/system"
                units.mkdir(parents=True)
                (units / "pacemaker.service").symlink_to("/dev/null")
                (units / "many@.service").write_text(UNIT)
                undo.callback(machine.close)
                machine.boot()
                machine.run("systemctl stop corosync")
                machine.run("mkdir /run/many /run/many.stopped; touch /run/many.ended")
                machine.path("/etc/corosync/corosync.conf").write_text(CONFIGURATION.format(nodes=nodes))
            cluster = cls(count, *machines)
            cluster.configure()
            cluster.wait_for_units(cluster.alpha)
            cluster.settle()
            yield cluster

    def configure(self):
        for machine in self.machines:
            shutil.copy(package_for(RELEASE), machine.path("/root/aisexec.deb"))
            machine.run("apt-get install --yes --no-install-recommends /root/aisexec.deb", TIMEOUT)
        self._write_services()
        for machine in self.machines:
            machine.run("systemctl restart --no-block corosync")

    def _write_services(self):
        service = "service many{0} {{\n    unit = many@{0}.service\n    nodes = alpha beta\n}}\n"
        for machine in self.machines:
            machine.path("/etc/corosync/amf.conf").write_text("".join(map(service.format, range(self.count))))

    def grow(self, count):
        """Add services. They start on alpha, where the others must be running."""
        self.count = count
        self._write_services()
        self.alpha.run("corosync-cfgtool -R", TIMEOUT)
        self.wait_for_units(self.alpha)
        self.settle()

    def settle(self):
        """Wait until all services run with a standby. They are degraded on beta, which has most votes."""
        row = "^many[0-9]+ +(healthy|degraded) +(alpha +beta|beta +alpha) "
        self.repeat(f"test $(aisctl status | grep -cE '{row}') = {self.count}")

    def repeat(self, command):
        wait_until(lambda: self.beta.call(command, TIMEOUT)[0] == 0, TIMEOUT, self.explain, poll=1.0)

    def explain(self):
        return "\n".join(machine.run("journalctl --no-pager -n 50") for machine in self.machines)

    def wait_for_units(self, machine):
        """Wait until every unit has started on a machine, and return the time of the last start."""
        started = machine.path("/run/many")
        wait_until(lambda: len([*started.iterdir()]) == self.count, TIMEOUT, self.explain, poll=0.2)
        return max(path.stat().st_mtime for path in started.iterdir())

    def signals(self, machine):
        """Return the signal, such as TERM, that has ended a unit at each stop on a machine."""
        return machine.path("/run/many.ended").read_text().split()

    def outages(self, source, target):
        """Return for each unit the seconds from its last stop on one machine to its start on the other."""
        stopped, started = source.path("/run/many.stopped"), target.path("/run/many")
        return [path.stat().st_mtime - (stopped / path.name).stat().st_mtime for path in started.iterdir()]

    def unstandby(self, machine):
        machine.run(f"aisctl node unstandby {machine.name}", TIMEOUT)
        self.settle()

    def standby(self, source, target, *options):
        """Put a node in standby, and return the seconds until all units have started on the other."""
        target.run("rm -f /run/many/*")
        began = time.time()
        target.run(" ".join([self.STANDBY.format(source.name), *options]), TIMEOUT)
        return self.wait_for_units(target) - began


class ManyUnitsOfPacemaker(ManyUnits):
    """Pacemaker has its defaults, except that it neither fences nor slows down for the shared host's load."""

    STANDBY = "crm_standby --node {} --update on"

    def configure(self):
        for machine in self.machines:
            machine.run("systemctl unmask pacemaker; systemctl start pacemaker")
        self.repeat("crm_attribute --name dc-deadtime --update 5s")
        self.repeat(f"crm_mon -1 | grep 'Online: . {' '.join(machine.name for machine in self.machines)}'")
        resources = "".join(map(PRIMITIVE.format, range(self.count)))
        self.beta.path("/root/resources.xml").write_text(f"<resources>{resources}</resources>")
        self.beta.run("crm_attribute --name stonith-enabled --update false")
        self.beta.run("crm_attribute --name load-threshold --update 10000%")
        for location in LOCATIONS[: len(self.machines) - 1]:
            self.beta.run(f"cibadmin --create --scope constraints --xml-text '{location}'")
        self.beta.run("cibadmin --replace --scope resources --xml-file /root/resources.xml")

    def settle(self):
        self.repeat("crm_resource --wait")
