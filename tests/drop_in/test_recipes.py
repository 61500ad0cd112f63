"""Follows docs/operating/recipes.md with Debian's unchanged servers, and then disturbs them.

All servers share one cluster without fencing, and go through each event together. alpha and beta have a loop
device each on the image of every disk. The clients run on gamma. Only the manual configures the servers.
"""

from __future__ import annotations

import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from typing import NamedTuple

import pytest

from aisexec_tools.lab import command
from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.readers import Site
from tests.drop_in.shared_disks import attach_disk
from tests.drop_in.start_checks import assert_stays_healthy
from tests.harness.disk import is_free
from tests.harness.reader import Page, init_cluster
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(2400)]
"""The timeout includes building the package and the machines."""

TIMEOUT = 120.0
NO_FENCING = "no fence device or watchdog would take its disk"


class Client(NamedTuple):
    """Shell commands for the server at $host."""

    write: str
    """Stores $word."""
    read: str
    """Prints all stored words."""


SQL = "mariadb --connect-timeout=5 -h $host -u app -pPASSWORD app -Ne"
REDIS = "redis-cli -e --no-auth-warning -h $host -a PASSWORD"
SMB = "smbclient //$host/files -U alice%PASSWORD -c"
CURL = "curl --fail --silent --show-error --max-time 5"
CLIENTS = {
    "MariaDB": Client(
        f"{SQL} \"create table if not exists words (word text); insert into words values ('$word')\"",
        f"{SQL} 'select * from words'",
    ),
    "Redis": Client(f"{REDIS} rpush words $word", f"{REDIS} lrange words 0 -1"),
    "Apache": Client('ssh $host "echo $word >>/var/www/html/words"', f"{CURL} http://$host/words"),
    "HAProxy": Client("true", f"{CURL} http://$host:8080/words"),  # its backend is Apache
    "Samba": Client(
        f'echo $word >>/run/words; {SMB} "put /run/words words"', f"{SMB} 'get words /run/got'; cat /run/got"
    ),
}
"""The client for each recipe. Its page has the same name in lower case."""

CLIENT_PACKAGES = "mariadb-client redis-tools curl smbclient"
INSTALL = "apt-get install --yes --no-install-recommends"
ARCHIVES = "/var/cache/apt/archives"


class Recipe:
    """What a product's page says about running it without replicas."""

    def __init__(self, page, client):
        text = page.path.read_text().partition("\n## Replicated ")[0]
        self.client = client
        self.before_package = re.findall("Run `(.+?)`. Install", text)
        self.package = re.search("Install `(.+?)`", text)[1]
        self.service = re.search(r"service (\w+) \{", text)[1]
        self.definition = page.block(f"service {self.service} ")
        lines = dict(re.findall(r"(\w+) = (.*)", self.definition))
        self.unit, self.address = lines["unit"], lines["address"].partition("/")[0]
        self.device, self.directory = lines["mount"].split()[:2] if "mount" in lines else ("", "")
        additions = re.findall(r"Add this to `(.+?)`.*\n\n +(.+)", text)
        self.additions = {path: page.block(first_line) for path, first_line in additions}

    def runs_on(self, machine):
        with suppress(OSError):
            events = machine.path(f"/sys/fs/cgroup/system.slice/{self.unit}/cgroup.events")
            return "populated 1" in events.read_text()
        return False


def at_once(action, items):
    with ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(action, items))


class Operator:
    """Types the page's commands, and checks what the clients get."""

    def __init__(self, site):
        self.page = Page("recipes", site)
        self.alpha, self.beta, self.gamma = site.machines.values()
        self.servers = self.alpha, self.beta
        self.products = {name: Page(name.lower(), site) for name in CLIENTS}
        self.recipes = [Recipe(page, CLIENTS[name]) for name, page in self.products.items()]
        self.words = []

    def install(self, machine):
        for recipe in self.recipes:
            machine.run("\n".join([*recipe.before_package, f"{INSTALL} {recipe.package}"]), 600)

    def configure(self, machine):
        for recipe in self.recipes:
            for path, text in recipe.additions.items():
                with machine.path(path).open("a") as file:
                    file.write(f"\n{text}")
        accounts = self.products["Samba"].block("useradd").replace("smbpasswd", "yes PASSWORD | smbpasswd -s")
        machine.run(accounts)
        machine.path("/root/amf.conf").write_text("".join(recipe.definition for recipe in self.recipes))
        check = f"cd /root; {self.page.command('aisctl config check')}"
        advice = machine.call(check)[1]
        machine.run("\n".join(re.findall(r"systemctl disable --now(?: [\w@-]+\.\w+)+", advice)), TIMEOUT)
        assert "systemctl" not in machine.run(check)

    def set_up(self, attach):
        """Follow the steps before `aisctl config apply`, and return the loop devices of each server."""
        with_disks = [recipe for recipe in self.recipes if recipe.device]
        disks = {node: [attach(node, recipe.device) for recipe in with_disks] for node in self.servers}
        at_once(self.configure, self.servers)
        for recipe in with_disks:
            script = self.page.block("mkfs")
            self.alpha.run(script.replace("DEVICE", recipe.device).replace("DIRECTORY", recipe.directory))
        return disks

    def start(self):
        self.page.type_with("aisctl config apply", "alpha", {"apply": "apply --yes"})
        self.wait_active(self.alpha)
        grant = self.products["MariaDB"].block("create database app")
        status, output = self.alpha.call("mariadb", TIMEOUT, grant)
        assert status == 0, output
        self.verify("start", self.alpha)

    def type_for_each(self, start, machine):
        line = self.page.command(start)
        for recipe in self.recipes:
            machine.run(line.replace("SERVICE", recipe.service).replace("UNIT", recipe.unit), TIMEOUT)

    def read(self, recipe, host):
        status, output = self.gamma.call(f"host={host}; {recipe.client.read}")
        return None if status else re.findall(r"^after-\w+$", output, re.M)

    def wait_active(self, machine):
        def is_active():
            services = json.loads(machine.call("aisctl status --json")[1])["services"]
            is_placed = [service["active"] for service in services] == len(CLIENTS) * [[machine.name]]
            return is_placed and all(service["state"] in ("healthy", "degraded") for service in services)

        wait_until(is_active, TIMEOUT, lambda: machine.call("aisctl status")[1], poll=1.0)

    def verify(self, event, active):
        """Assert that each client finds all its data, and can add to it, and that only `active` serves."""
        print(time.strftime("%X"), "after", event, flush=True)
        self.wait_active(active)
        for recipe in self.recipes if self.words else ():
            found = wait_until(lambda r=recipe: self.read(r, r.address), TIMEOUT, recipe.service, poll=0.5)
            assert found == self.words, recipe.service
        self.words.append(f"after-{event}")
        for recipe in self.recipes:
            self.gamma.run(f"host={recipe.address} word={self.words[-1]}; {recipe.client.write}")
            for standby in (node for node in self.servers if node is not active and not node.has_halted()):
                assert self.read(recipe, standby.host.address) is None, recipe.service
            assert list(filter(recipe.runs_on, self.servers)) == [active], recipe.service

    @contextmanager
    def never_twice(self):
        """Assert that no server runs on both nodes, even between the checks of `verify`."""
        twice, done = set(), threading.Event()

        def watch():
            while not done.wait(0.05):
                for recipe in self.recipes:
                    if all(map(recipe.runs_on, (self.alpha, self.beta, self.alpha))):
                        twice.add((recipe.service, *self.words[-1:]))

        with ThreadPoolExecutor(1) as pool:
            watcher = pool.submit(watch)
            try:
                yield
            finally:
                done.set()
        watcher.result()
        assert not twice


@pytest.fixture
def site(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    site = Site("12", tmp_path, ("alpha", "beta", "gamma"), package_for("12"), "servers")
    try:
        machines = site.machines.values()
        at_once(lambda machine: machine.run(f"{INSTALL} /root/aisexec_*.deb", 600), machines)
        init_cluster(site.machines)
        at_once(lambda machine: machine.run("systemctl enable --now corosync", TIMEOUT), machines)
        yield site
        for machine in (machine for machine in machines if not machine.has_halted()):
            print(machine.call("journalctl --no-pager -u corosync")[1])  # for the report of a failed test
    finally:
        site.close()


@pytest.fixture
def bare_site(tmp_path):
    """Provide machines without any server. apt finds the packages in the cache of the kind "servers"."""
    if reason := debian.missing():
        pytest.skip(reason)
    shared = {"/media/archives": debian.installed("12", "servers") / ARCHIVES.lstrip("/")}
    with closing(Site("12", tmp_path, ("alpha", "beta", "gamma"), package_for("12"), shared=shared)) as site:
        for machine in site.machines.values():
            machine.run(f"ln -sf /media/archives/*.deb {ARCHIVES}")
        yield site


@pytest.fixture
def attach(tmp_path):
    """Provide a function that gives a machine a shared disk, and returns its loop device."""
    with ExitStack() as undo:
        yield partial(attach_disk, tmp_path, undo)


def test_bare_servers_answer_clients_before_and_after_a_move(attach, bare_site):
    """gamma is not a node. beta has one more system user, so Debian would give its packages other ids."""
    operator = Operator(bare_site)
    alpha, beta = operator.servers
    beta.run("adduser --system --group other")
    operator.gamma.run(f"{INSTALL} {CLIENT_PACKAGES}", 600)
    at_once(lambda machine: machine.run(f"{INSTALL} /root/aisexec_*.deb", 600), operator.servers)
    init_cluster({"alpha": alpha, "beta": beta})
    at_once(lambda machine: machine.run("systemctl enable --now corosync", TIMEOUT), operator.servers)

    at_once(operator.install, operator.servers)
    operator.set_up(attach)
    operator.start()
    operator.type_for_each("aisctl service move", alpha)
    operator.verify("move", beta)


def test_clients_find_their_data_on_one_server_only(attach, site):
    operator = Operator(site)
    page, recipes, (alpha, beta) = operator.page, operator.recipes, operator.servers
    for start in ("mv -T", "systemctl start mariadb", "ssh alpha", "systemctl stop mariadb"):
        operator.products["MariaDB"].skip(start, "test_mariadb_recipe.py copies the data to a replica")
    with_disks = [recipe for recipe in recipes if recipe.device]
    disks = operator.set_up(attach)

    with operator.never_twice():
        operator.start()
        assert_stays_healthy(*site.machines.values(), except_for=NO_FENCING)

        operator.type_for_each("aisctl service move", alpha)
        assert all(map(is_free, disks[alpha]))
        operator.verify("move", beta)
        assert_stays_healthy(*site.machines.values(), except_for=NO_FENCING)

        for rebooted, active in ((alpha, beta), (beta, alpha)):
            rebooted.shut_down()
            assert all(map(is_free, disks[rebooted]))
            operator.wait_active(active)
            rebooted.boot()
            assert_stays_healthy(*site.machines.values(), except_for=NO_FENCING)
            operator.verify(f"reboot_of_{rebooted.name}", active)
        operator.type_for_each("aisctl service move", alpha)
        operator.verify("return", beta)

        main_pids = f"systemctl show --value -p MainPID {' '.join(recipe.unit for recipe in recipes)}"
        killed = beta.run(main_pids).split()
        assert "0" not in killed
        beta.run(f"kill -KILL {' '.join(killed)}")
        gone = {"0", *killed}
        wait_until(lambda: gone.isdisjoint(beta.run(main_pids).split()), TIMEOUT, "all restart", poll=0.5)
        operator.verify("kill", beta)

        operator.type_for_each("aisctl maintenance on", beta)
        reinstall = f"apt-get install --yes --reinstall {' '.join(recipe.package for recipe in recipes)}"
        at_once(lambda machine: machine.run(reinstall, 600), operator.servers)
        operator.type_for_each("systemctl start", beta)
        operator.type_for_each("aisctl maintenance off --service", beta)
        operator.verify("reinstall", beta)

        site.network.unplug(2)
        journal = "journalctl --no-pager -u corosync"
        wait_until(lambda: all(map(is_free, disks[beta])), TIMEOUT, lambda: beta.run(journal), poll=0.5)
        (proxy,) = set(recipes) - set(with_disks)
        wait_until(lambda: proxy.runs_on(alpha), TIMEOUT, "the service without a disk fails over", poll=0.5)
        assert [recipe.service for recipe in recipes if recipe.runs_on(beta)] == []
        assert all(map(is_free, disks[alpha]))
        print(log := beta.run(journal))
        beta.cut_power()
        page.type_with("aisctl node confirm-off", "alpha", {"alpha": "--yes beta"})
        operator.verify("isolation", alpha)

    alpha.run("systemctl stop corosync", TIMEOUT)
    for disk in disks[alpha]:
        command("e2fsck", "-fn", disk)
    log += alpha.run(journal)
    assert not re.findall(".*(?:Traceback|cannot handle|has failed to carry out|cannot be stopped).*", log)
    for followed in (page, *operator.products.values()):
        followed.end()
