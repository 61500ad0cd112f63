"""With the files of `aisctl init`, a cable that is out for a moment moves no service and fences no node."""

from __future__ import annotations

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from aisexec_tools.sim.checkers.survivable import FLAPPING_TIME
from tests.conftest import need, variant
from tests.harness.installed import InstalledSite
from tests.harness.reader import NUMBERS, SUBNET, init_cluster
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(300)]

PAIR = ("alpha", "beta")
THREE = ("alpha", "beta", "gamma")
TIMEOUT = 30.0
VIRTUAL = f"{SUBNET}.100"

RESUME_TIME = 0.5
ARP_INTERVAL = 1.0
"""Linux forgets its neighbours when it loses the carrier, and then asks for them this often."""

FLAPS_MAX = 3

SERVICE = f"""
service web {{
    address = {VIRTUAL}/24
    run = /bin/sh -c 'echo started >>/root/events; exec sleep 1000'
}}
"""

WRITER = """\
import time
from libais import ckpt
with ckpt.Handle() as handle:
    mapping = handle.mapping("beats")
    while True:
        mapping["beat"] = b"."
        print(time.monotonic(), flush=True)
        time.sleep(0.02)
"""


class Site:
    """A running cluster whose service has a virtual IP on the cluster's only network."""

    def __init__(self, installed):
        self.machines, self.network = installed.machines, installed.network
        self.alpha = self.machines["alpha"]
        for machine in self.machines.values():
            machine.write("/root/events", "")
            machine.add_program("/run/bin/power-off", "echo fenced $1 >>/root/events")
        init_cluster(self.machines, edit=lambda text: text + "amf {\n    fence: /run/bin/power-off\n}\n")
        for machine in self.machines.values():
            machine.write("/etc/corosync/amf.conf", SERVICE)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda machine: machine.shell("systemctl start corosync"), self.machines.values()))
        self.wait(lambda: self.holders() == ["alpha"] and self.is_healthy())

    def wait(self, condition, poll=0.05):
        wait_until(condition, TIMEOUT, self.logs, poll=poll)

    def logs(self):
        return "\n".join(machine.call("journalctl")[1] for machine in self.machines.values())

    def is_healthy(self):
        return self.alpha.call("aisctl status")[0] == 0

    def holders(self):
        return [name for name, one in self.machines.items() if f" {VIRTUAL}/" in one.host.ip("address")]

    def events(self):
        """Return the starts of the service and the fences, each with the node that has carried it out."""
        texts = {name: machine.path("/root/events").read_text() for name, machine in self.machines.items()}
        return [f"{name} {line}" for name, text in texts.items() for line in text.splitlines()]

    def pull(self, names, seconds, *, keeps_carrier=False):
        """Disconnect these nodes for some time. Return when they were connected again."""
        out, back = (["nomaster"], ["master", "switch0"]) if keeps_carrier else (["down"], ["up"])
        ports = [f"port{NUMBERS[name]}.0" for name in names]
        back_at = time.monotonic() + seconds
        for port in ports:
            self.network.switch.ip("link", "set", port, *out)
        time.sleep(max(0.0, back_at - time.monotonic()))
        for port in ports:
            self.network.switch.ip("link", "set", port, *back)
        return time.monotonic()

    def assert_unharmed(self):
        """Watch the cluster until a link counts as stable again, which outlasts the lease."""
        time.sleep(FLAPPING_TIME + 0.5)
        self.wait(self.is_healthy, poll=0.5)
        assert (self.holders(), self.events()) == (["alpha"], ["alpha started"]), self.logs()


@contextmanager
def running(directory, names):
    need("a" * len(names))
    with InstalledSite(directory, names) as installed:
        yield Site(installed)


@pytest.mark.parametrize(
    ("names", "outages"),
    [variant(PAIR, (1.0,), tier="ci"), (PAIR, (2.0, 4.0)), (THREE, (0.7, 2.0, 3.5))],
    ids=["two", "two-more", "three"],
)
def test_virtual_ip_stays_when_its_cable_is_back(tmp_path, names, outages):
    with running(tmp_path, names) as site:
        for seconds in outages:
            site.pull(["alpha"], seconds)
            site.assert_unharmed()


@pytest.mark.parametrize("names", [PAIR, THREE], ids=["two", "three"])
def test_virtual_ip_leaves_a_cable_that_keeps_flapping(tmp_path, names):
    """ARP can delay the node's return until its link counts as recovered. The next flap moves the IP."""
    with running(tmp_path, names) as site:
        site.pull(["alpha"], 1.0)
        time.sleep(0.8)
        for _ in range(FLAPS_MAX):
            site.pull(["alpha"], 1.0)
            site.wait(lambda: site.holders() != ["alpha"] or site.is_healthy())
            if site.holders() != ["alpha"]:
                break
        site.wait(lambda: site.holders() == ["beta"] and site.events() == ["alpha started", "beta started"])


@pytest.mark.alone
@pytest.mark.parametrize("keeps_carrier", [True, False], ids=["carrier", "no-carrier"])
def test_pair_rides_out_six_seconds_and_resumes_at_once(tmp_path, keeps_carrier):
    with running(tmp_path, PAIR) as site:
        site.alpha.write("/root/writer.py", WRITER)
        site.alpha.shell(f"'{sys.executable}' /root/writer.py >/root/beats 2>&1 &")

        def next_beat(since):
            lines = site.alpha.path("/root/beats").read_text().split("\n")[:-1]
            return next((at for at in map(float, lines) if at > since), None)

        site.wait(lambda: next_beat(0.0))
        for seconds in (1.4, 2.3, 5.0, 6.0):
            back_at = site.pull(PAIR, seconds, keeps_carrier=keeps_carrier)
            site.assert_unharmed()
            delay = next_beat(back_at) - back_at
            print(f"writes resume {delay:.2f} s after an outage of {seconds} s")
            assert delay < bound(RESUME_TIME if keeps_carrier else RESUME_TIME + ARP_INTERVAL)
