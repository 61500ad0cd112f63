"""Sets up PostgreSQL with the code blocks of a page, such as docs/operating/postgresql.md."""

from __future__ import annotations

import re
import shutil
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path

from tests.drop_in.debian import DebianMachine
from tests.drop_in.year.servers import PAIR, SPARE, Servers
from tests.failover import outlets
from tests.harness.pages import ROOT, blocks
from tests.harness.reader import init_cluster, with_fencing

PAGE = "docs/operating/postgresql.md"
ADDRESS = "192.0.2.11"
VERSION = "15"
"""The PostgreSQL of Debian 12."""
PROGRAMS = f"/usr/lib/postgresql/{VERSION}/bin"
AS_POSTGRES = "setpriv --reuid=postgres --regid=postgres --init-groups env -C /"
PASSWORD = "secret"
CLIENT_ACCESS = "host postgres shop 192.0.2.0/24 trust"
CLIENT_TABLE = "create user shop; create table numbers (n int); grant all on numbers to shop"


def initdb_options(page: Path) -> str:
    """Return the options of the page's `initdb` command, without its directory and the password prompt."""
    options: str = re.findall(r"(--data-checksums .*?) --pwprompt", page.read_text())[0]
    return options


class Recipe(ABC):
    """A page of this checkout, or that of an earlier commit."""

    name: str
    """The name of the page in docs/operating, and of the kind of machine that has its packages."""
    service: str
    """The service that runs PostgreSQL. The virtual IP always belongs to the service db."""
    units: str
    """The units that each node starts at boot."""
    timeouts: tuple[str, ...]
    """The texts in amf.conf that precede a timeout."""
    voters: tuple[str, ...] = ()
    """The nodes that run no services."""
    links = 1
    """With 2, the servers also have a direct cable."""
    has_third_vote = False
    has_slow_fence = False
    """True if each fence device takes as long as a real management board."""

    def __init__(self, directory: Path, commit: str = "") -> None:
        self.commit = commit
        path = f"docs/operating/{self.name}.md"
        self._page = ROOT / path
        if commit:
            self._page = directory / self._page.name
            self._page.write_bytes(subprocess.check_output(["git", "show", f"{commit}:{path}"], cwd=ROOT))
        self._blocks = [block.text.replace("VERSION", VERSION) for block in blocks([self._page])]

    @property
    def nodes(self) -> tuple[str, ...]:
        return (*PAIR, *self.voters)

    def block(self, words: str) -> str:
        """Return the first code block that has these words."""
        found = [text for text in self._blocks if words in text]
        assert found, f"{self._page} has no code block with {words!r}"
        return found[0]

    def configure_cluster(self, servers: Servers) -> None:
        """Give all nodes the files of `aisctl init`, with the fence devices."""
        machines = {name: servers[name] for name in self.nodes}
        nodes = " ".join(f"{name}={','.join(servers[name].host.addresses)}" for name in self.nodes)
        init_cluster(machines, f"aisctl init {nodes}", self.with_fencing)

    def with_fencing(self, text: str) -> str:
        return with_fencing(text, outlets.NAME)

    def with_fence_for_spare(self, text: str) -> str:
        return re.sub(rf"( +)name: {SPARE}\n", rf"\g<0>\1fence: plug={SPARE}\n", text)

    @abstractmethod
    def prepare(self, machine: DebianMachine) -> None:
        """Do what the page asks for on all nodes."""

    @abstractmethod
    def start_database(self, first: DebianMachine, second: DebianMachine) -> None:
        """Create the database in the running cluster, with the client's user and table."""

    @abstractmethod
    def knows_replica(self, machine: DebianMachine) -> bool:
        """Return true if the program that manages replication reports this machine as streaming."""


class AgentRecipe(Recipe):
    """The recipe with the stock pgsql agent."""

    name = "postgresql"
    service = "db"
    units = "corosync"
    timeouts = (" stop = ", "check_timeout = ", "demote=")

    def prepare(self, machine: DebianMachine) -> None:
        machine.run("systemctl disable --now postgresql; install -d -o postgres -g postgres /srv/pg")
        machine.path("/root/pgpass").write_text(self.block(":PASSWORD").replace("PASSWORD", PASSWORD))
        machine.run("install -m 600 -o postgres /root/pgpass /var/lib/postgresql/.pgpass")

    def start_database(self, first: DebianMachine, second: DebianMachine) -> None:
        options = initdb_options(self._page)
        first.path("/run/password").write_text(PASSWORD)
        first.run(f"{AS_POSTGRES} {PROGRAMS}/initdb -N {options} --pwfile=/run/password /srv/pg/data")
        with first.path("/srv/pg/data/postgresql.conf").open("a") as file:
            file.write(self.block("listen_addresses"))
        with first.path("/srv/pg/data/pg_hba.conf").open("a") as file:
            file.write(self.block("host replication") + f"{CLIENT_ACCESS}\n")
        first.run(f"echo '{CLIENT_TABLE}' | {AS_POSTGRES} {PROGRAMS}/postgres --single -D /srv/pg/data", 180)
        first.run("tar -cf /run/data.tar -C /srv/pg data")
        shutil.move(first.path("/run/data.tar"), second.path("/run/data.tar"))
        second.run("tar -xf /run/data.tar -C /srv/pg; rm /run/data.tar")
        apply(first, "amf.conf", self.block("service db {"))

    def knows_replica(self, machine: DebianMachine) -> bool:
        return machine.call(f"aisctl status | grep -q 'Attributes on {machine.name}:.*STREAMING'")[0] == 0


def apply(machine: DebianMachine, file: str, text: str) -> None:
    machine.path(f"/root/{file}").write_text(text)
    machine.run(f"cd /root; aisctl config apply --yes {file}", 180)


def ask(machine: DebianMachine, query: str) -> str | None:
    """Return the answer of the machine's own PostgreSQL, or None if it gives none."""
    psql = f"{AS_POSTGRES} {PROGRAMS}/psql -qAt -h /srv/pg,/run/postgresql"
    status, output = machine.call(f'{psql} -c "{query}"')
    return None if status else output.strip()
