"""Runs a configuration under keepalived or Pacemaker, or its import under aisexec, on three machines."""

from __future__ import annotations

import re

from tests.drop_in.cluster import DropInCluster
from tests.drop_in.pacemaker import Pacemaker, cib

HERE = "/etc/corosync"
"""Each machine has its own copy of this directory, which holds the programs below."""
ORIGINAL = f"{HERE}/original"
"""This file on the first node is the input of the import."""
DRAIN = "/run/drain"
ROLE = "/run/role"

ADDRESSES = {"ip": "10.77.0.100", "ip2": "10.77.0.101"}
SERVERS = ("web", "db", "app")
"""Each server is sleep(1) under this name."""
SERVER_AGE_MIN = 2
"""A server counts once it has run for this many seconds, so one that is killed after each start does not."""

SCRIPTS = {
    "start": f'pgrep -x "$1" >/dev/null || setsid -f {HERE}/"$1" 1000 </dev/null >/dev/null 2>&1',
    "stop": 'for pid in $(pgrep -x "$1"); do kill -KILL "$pid"; done',
    # As with systemd, a unit's process does not descend from the program that asks for it.
    "systemd": f'while read -r verb name; do {HERE}/"$verb" "$name"; done <>/run/jobs',
    "systemctl": 'echo "$@" >/run/jobs',
}


class Manager:
    """The faults and observations that are the same under every cluster manager."""

    def __init__(self, cluster: DropInCluster, script: str, enabled: tuple[str, ...]) -> None:
        self.cluster = cluster
        self._earlier_pids: dict[tuple[int, str], int] = {}
        for node in cluster.nodes.values():
            machine = node.machine
            for name in SERVERS:
                machine.path(f"{HERE}/{name}").symlink_to("/bin/sleep")
            for name, text in {**SCRIPTS, "script": script}.items():
                machine.path(f"{HERE}/{name}").write_text(f"#!/bin/sh\n{text}\n")
                machine.path(f"{HERE}/{name}").chmod(0o755)
            # IPsrcaddr needs a default route. It leads nowhere, so queries to a name server would hang.
            machine.prepare = "mount --bind /dev/null /etc/resolv.conf"
            machine.boot()
            machine.host.ip("route", "add", "default", "via", "10.77.0.250")
            machine.run(["mkfifo", "/run/jobs"])
            machine.daemon([f"{HERE}/systemd"], "systemd")
            for name in enabled:
                self.start_server(node.nodeid, name)

    def start_server(self, nodeid: int, name: str) -> None:
        self.cluster[nodeid].machine.run([f"{HERE}/systemctl", "start", name])

    def kill(self, nodeid: int, name: str) -> None:
        self.cluster[nodeid].machine.shell(f"kill -KILL {self._pids()[nodeid, name]}")

    def drain(self, nodeid: int) -> None:
        self.cluster[nodeid].machine.path(DRAIN).write_text("1\n")

    def pull_cable(self, nodeid: int) -> None:
        self.cluster.network.switch.ip("link", "set", f"port{nodeid}.0", "down")

    def isolate(self, nodeid: int) -> None:
        """Cut the node off behind the switch, so that its link keeps its carrier."""
        self.cluster.network.unplug(nodeid)

    def plug_in(self, nodeid: int) -> None:
        self.cluster.network.plug_in(nodeid)
        self.cluster.network.switch.ip("link", "set", f"port{nodeid}.0", "up")
        self.wait_joined()

    def wait_joined(self) -> None:
        self.cluster.wait_together(self.cluster.nodes)

    def remember_servers(self) -> None:
        """Note the servers' processes, so that `running` can show which of them have been restarted."""
        self._earlier_pids = self._pids()

    def running(self) -> list[set[str]]:
        """Return what each machine has, in the words of `Step.expected`. No cluster manager is asked."""
        found: dict[int, set[str]] = {}
        for nodeid, node in self.cluster.nodes.items():
            listed = node.machine.host.ip("-o", "address")
            found[nodeid] = {name for name, address in ADDRESSES.items() if f" {address}/" in listed}
            route = node.machine.host.ip("route", "show", "default")
            if not route:
                found[nodeid].add("no-route")
            if f"src {ADDRESSES['ip']}" in route:
                found[nodeid].add("source")
            if node.machine.path(ROLE).exists():
                found[nodeid].update(node.machine.path(ROLE).read_text().split())
        for (nodeid, name), pid in self._pids().items():
            is_restarted = self._earlier_pids.get((nodeid, name), pid) != pid
            found[nodeid].add(f"{name}*" if is_restarted else name)
        return list(found.values())

    def _pids(self) -> dict[tuple[int, str], int]:
        pids = {}
        for nodeid, node in self.cluster.nodes.items():
            _, listed = node.machine.call(["ps", "-C", ",".join(SERVERS), "-o", "comm=,pid=,etimes="])
            for name, pid, age in re.findall(r"^(\w+) +(\d+) +(\d+)$", listed, re.M):
                if int(age) >= SERVER_AGE_MIN:
                    assert (nodeid, name) not in pids, f"{name} runs twice on {node}"
                    pids[nodeid, name] = int(pid)
        return pids


class UnderKeepalived(Manager):
    programs = ("keepalived",)

    def start(self, text: str) -> None:
        for nodeid, node in self.cluster.nodes.items():
            # Backups with close priorities would race to become master.
            priorities = f"$FALLING={250 - 60 * nodeid}\n$RISING={10 + 60 * nodeid}\n"
            node.machine.path(ORIGINAL).write_text(priorities + text)
            options = ["--dont-fork", "--log-console", "--no-syslog", f"--use-file={ORIGINAL}"]
            node.machine.daemon(["keepalived", *options], "executive")

    def wait_joined(self) -> None:
        """Return at once, because VRRP has no membership."""

    def standby(self, nodeid: int) -> None:
        """Use a tracked file, because keepalived has no command that moves an address."""
        self.drain(nodeid)


class UnderPacemaker(Manager):
    programs = ("pacemakerd", "crm")

    def start(self, text: str) -> None:
        self.cluster.start()
        self._pacemaker = Pacemaker(self.cluster)
        self._pacemaker.configure(cib(resources=()))
        for nodeid in self.cluster.nodes:
            self._pacemaker.start(nodeid)
        self.wait_joined()
        machine = self.cluster[1].machine
        machine.path("run/form").write_text(text)
        machine.shell(f"crm --force configure load update /run/form; cibadmin -Q >{ORIGINAL}")

    def wait_joined(self) -> None:
        self._pacemaker.wait(self.cluster.nodes, running=False)

    def standby(self, nodeid: int) -> None:
        self.cluster[nodeid].machine.shell(f"crm_attribute -N node{nodeid} -n standby -v on")

    def move(self, name: str, nodeid: int) -> None:
        self.cluster[nodeid].machine.shell(f"crm_resource --move --resource {name} --node node{nodeid}")


class UnderAisexec(Manager):
    def start(self, original: Manager) -> str:
        """Run the unedited import of the original's configuration, and return the report at its top."""
        machine = self.cluster[1].machine
        machine.path(ORIGINAL).write_text(original.cluster[1].machine.path(ORIGINAL).read_text())
        machine.shell(f"aisctl config import {ORIGINAL} >/run/amf.conf")
        amf = machine.path("run/amf.conf").read_text()
        for node in self.cluster.nodes.values():
            node.machine.path(f"{HERE}/amf.conf").write_text(amf)
        self.cluster.start()
        return " ".join(re.findall(r"^# +(.*)", amf, re.M))

    def standby(self, nodeid: int) -> None:
        self.cluster[nodeid].machine.shell(f"aisctl node standby node{nodeid}")

    def move(self, name: str, nodeid: int) -> None:
        self.cluster[nodeid].machine.shell(f"aisctl service move {name} node{nodeid}")
