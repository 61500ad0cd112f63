"""Sets up PostgreSQL with the code blocks of docs/operating/postgresql.md."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

from tests.drop_in.debian import DebianMachine
from tests.harness.pages import ROOT, blocks

PAGE = "docs/operating/postgresql.md"
ADDRESS = "192.0.2.11"
PROGRAMS = "/usr/lib/postgresql/15/bin"
AS_POSTGRES = "setpriv --reuid=postgres --regid=postgres --init-groups env -C /"
PASSWORD = "secret"


def initdb_options(page: Path) -> str:
    """Return the options of the page's `initdb` command, without the one that asks for a password."""
    options: str = re.findall(r"`initdb ([^`]+)`", page.read_text())[0]
    return options.removesuffix(" --pwprompt")


class Recipe:
    """The page of this checkout, or that of an earlier commit."""

    def __init__(self, directory: Path, commit: str = "") -> None:
        page = ROOT / PAGE
        if commit:
            page = directory / "postgresql.md"
            page.write_bytes(subprocess.check_output(["git", "show", f"{commit}:{PAGE}"], cwd=ROOT))
        self._blocks = [block.text for block in blocks([page])]
        self._initdb = initdb_options(page)
        self.amf_conf = self._block("service db {")

    def _block(self, words: str) -> str:
        return next(text for text in self._blocks if words in text)

    def prepare(self, machine: DebianMachine) -> None:
        """Do what the page asks for on all nodes."""
        machine.run("systemctl disable --now postgresql; install -d -o postgres -g postgres /srv/pg")
        machine.path("/root/pgpass").write_text(self._block(":PASSWORD").replace("PASSWORD", PASSWORD))
        machine.run("install -m 600 -o postgres /root/pgpass /var/lib/postgresql/.pgpass")

    def create_database(self, first: DebianMachine, second: DebianMachine) -> None:
        """Create the database with the client's user and table, and copy it."""
        first.path("/run/password").write_text(PASSWORD)
        first.run(f"{AS_POSTGRES} {PROGRAMS}/initdb -N {self._initdb} --pwfile=/run/password /srv/pg/data")
        with first.path("/srv/pg/data/postgresql.conf").open("a") as file:
            file.write(self._block("listen_addresses"))
        with first.path("/srv/pg/data/pg_hba.conf").open("a") as file:
            file.write(self._block("host replication") + "host postgres shop 192.0.2.0/24 trust\n")
        table = "create user shop; create table numbers (n int); grant all on numbers to shop"
        first.run(f"echo '{table}' | {AS_POSTGRES} {PROGRAMS}/postgres --single -D /srv/pg/data", 180)
        first.run("tar -cf /run/data.tar -C /srv/pg data")
        shutil.move(first.path("/run/data.tar"), second.path("/run/data.tar"))
        second.run("tar -xf /run/data.tar -C /srv/pg; rm /run/data.tar")


def ask(machine: DebianMachine, query: str) -> str | None:
    """Return the answer of the machine's own PostgreSQL, or None if it gives none."""
    status, output = machine.call(f'{AS_POSTGRES} {PROGRAMS}/psql -qAt -h /srv/pg -c "{query}"')
    return None if status else output.strip()
