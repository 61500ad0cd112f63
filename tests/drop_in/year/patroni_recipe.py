"""Sets up Patroni with the code blocks of docs/operating/patroni.md."""

from __future__ import annotations

import json
from typing import Any

from tests.drop_in.debian import DebianMachine
from tests.drop_in.year.recipe import CLIENT_ACCESS, CLIENT_TABLE, Recipe, apply, ask
from tests.drop_in.year.servers import TIMEOUT
from tests.harness.wait import wait_until

CONFIG = "/etc/patroni/config.yml"
LOGIN_PATH = "PATH=/usr/local/bin:$PATH"
PATRONICTL = f"{LOGIN_PATH} patronictl -c {CONFIG}"


class PatroniRecipe(Recipe):
    """The recipe in which the cluster supervises Patroni."""

    name = "patroni"
    service = "patroni"
    units = "corosync aisexec-gateway"
    timeouts = (" stop = ", "check_timeout = ", " timeout = ")
    has_slow_fence = True
    password = "CHANGE-ME"
    """The current password of PostgreSQL's users."""

    def prepare(self, machine: DebianMachine) -> None:
        machine.run(self.block("apt-get install") + self.block("install -d"), TIMEOUT)
        self.install_newer_patroni(machine)
        self.write_config(machine)

    def install_newer_patroni(self, machine: DebianMachine) -> None:
        if not machine.path("/usr/local/bin/patronictl").is_symlink():  # A node can be added twice.
            machine.run(self.block("pip install"), TIMEOUT)

    def write_config(self, machine: DebianMachine) -> None:
        text = self.block("scope:").replace("alpha", machine.name)
        text = text.replace("192.0.2.1:", f"{machine.host.address}:")
        text = text.replace("  pg_hba:\n", f"  pg_hba:\n    - {CLIENT_ACCESS}\n")
        for user in ("postgres", "replicator"):
            text = text.replace(f"{user}, password: CHANGE-ME", f"{user}, password: {self.password}")
        machine.path(CONFIG).write_text(text)
        machine.run(f"chown postgres {CONFIG}; chmod 600 {CONFIG}")

    def start_gateways(self, first: DebianMachine, second: DebianMachine) -> None:
        text = first.path("/etc/corosync/corosync.conf").read_text()
        apply(first, "corosync.conf", text + self.block("kv {"))
        for machine in (first, second):
            machine.run(f"systemctl enable --now {self.units}")

    def start_database(self, first: DebianMachine, second: DebianMachine) -> None:
        self.start_gateways(first, second)
        apply(first, "amf.conf", self.services())
        create_table(first, second)

    def services(self) -> str:
        """Return amf.conf."""
        return self.block("service db {")

    def knows_replica(self, machine: DebianMachine) -> bool:
        return members(machine).get(machine.name, {}).get("State") == "streaming"


def create_table(*machines: DebianMachine) -> None:
    def is_created() -> bool:
        return any(ask(machine, CLIENT_TABLE) is not None for machine in machines)

    wait_until(is_created, TIMEOUT, "Patroni starts a primary", poll=1.0)


def members(machine: DebianMachine) -> dict[str, dict[str, Any]]:
    """Return the rows of `patronictl list` by node."""
    rows = json.loads(machine.run(f"{PATRONICTL} list --format json 2>/dev/null", TIMEOUT))
    return {row["Member"]: row for row in rows}
