"""Runs PostgreSQL with a replica on two nodes, with the same agent under both cluster managers."""

from __future__ import annotations

import shlex
import shutil
import threading
import time
from contextlib import suppress
from pathlib import Path

from aisexec_tools.lab import command
from tests.drop_in.cluster import ClusterNode
from tests.drop_in.database import AS_POSTGRES, PROGRAMS, Writer
from tests.failover.pair import GROUP, VIRTUAL, Ours, Pacemakers, Pair
from tests.failover.rows import SHORT, Row
from tests.harness.answers import Answer
from tests.harness.node import ROOT
from tests.harness.shared.drop_in.postgresql import copied_recipe, examples

SIZE = 1 << 30
"""The size of each disk, in bytes."""
DATA = "/srv/pg/data"
FILL = "/srv/pg/filler"
OUR_ATTRIBUTE = str(ROOT / "libais" / "ocf" / "bin" / "crm_attribute")
"""The crm_attribute that aisexec provides to resource agents."""


class Replicated(Pair):
    """A pair in which each node has its own disk, and whose client writes to the database."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._names = [node.name for node in self.cluster.nodes.values()]
        self._page = examples(self._names)
        image = self._disk(directory / "disk")
        for node in self.cluster.nodes.values():
            command("cp", "--sparse=always", str(image), str(node.machine.directory / "disk"))
        self.writer = Writer(self.cluster.network.add_host(8), 1.0)
        self._answers: list[Answer] = []
        self._ends = threading.Event()

    def _disk(self, image: Path) -> Path:
        """Create a disk image that holds a new database."""
        _, keys, access, *_ = self._page
        with image.open("wb") as file:
            file.truncate(SIZE)
        command("mkfs.ext4", "-q", str(image))
        place = self.directory / "first"
        place.mkdir()
        command("mount", "-o", "loop", str(image), str(place))
        try:
            shutil.chown(place, "postgres")
            command(*AS_POSTGRES, str(PROGRAMS / "initdb"), "-k", "-D", str(place / "data"), "--auth=trust")
            with (place / "data" / "postgresql.conf").open("a") as file:
                file.write(keys.replace("1GB", "64MB"))
            with (place / "data" / "pg_hba.conf").open("a") as file:
                file.write(access.replace("192.0.2.0/24", "10.77.0.0/24"))
        finally:
            command("umount", str(place))
        return image

    @property
    def prepare(self) -> str:
        return f"{super().prepare}\nmount -t tmpfs none /srv\nmkdir /srv/pg\nmount -o loop $own/disk /srv/pg"

    def __enter__(self) -> Pair:
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()
        return super().__enter__()

    def __exit__(self, *error: object) -> None:
        self._ends.set()
        self._thread.join()
        super().__exit__(None, None, None)

    def _write(self) -> None:
        """Write numbers until the pair is closed."""
        while not self._ends.is_set():
            asked = time.monotonic()
            if self.writer.write():
                self._answers.append(Answer(asked, time.monotonic(), VIRTUAL, "", 0))
            elif not self._answers:
                self.writer.ask("create table numbers (n int)")

    def answers(self) -> list[Answer]:
        return self._answers.copy()

    def lost(self) -> int:
        return len(self.writer.lost())

    def answers_now(self) -> bool:
        return any(one.received > time.monotonic() - 1.0 for one in self._answers[-1:])

    @property
    def active(self) -> ClusterNode:
        """The node that has the virtual IP."""
        nodes = self.cluster.nodes.values()
        return next(node for node in nodes if VIRTUAL in node.machine.host.ip("address"))

    def follows(self, program: str, resource: str) -> bool:
        """Return true if the agent reports the replica as synchronous."""
        words = program, "-l", "reboot", "-N", self.idle.name, "-n", f"{resource}-status", "-G", "-q"
        return self.active.machine.call(words)[1].strip() == "HS:sync"

    def kill(self, what: str) -> None:
        """Kill the primary's processes that match the pattern."""
        self.active.machine.run(["pkill", "-KILL", "-f", what])

    def fill_disk(self) -> None:
        """Fill the primary's disk."""
        machine = self.active.machine
        with suppress(AssertionError):
            machine.run(["dd", "if=/dev/zero", f"of={FILL}", "bs=1M"], timeout=60.0)


class OurReplicas(Replicated, Ours):
    """The aisexec setup of docs/operating/postgresql.md."""

    @property
    def services(self) -> str:
        return self._page[0].replace("/srv/pg 1G", "/srv/pg 64M")

    def is_ready(self) -> bool:
        return super().is_ready() and self.follows(OUR_ATTRIBUTE, "db.pgsql")

    def move(self) -> None:
        self._aisctl("service", "move", "db")


REPLICA = """
<master id="db"><meta_attributes id="db-meta"><nvpair id="db-1" name="notify" value="true"/>
<nvpair id="db-2" name="priority" value="10"/></meta_attributes>
<primitive id="pgsql" class="ocf" provider="heartbeat" type="pgsql"><instance_attributes id="p">PARAMETERS
</instance_attributes><operations>
<op id="p-start" name="start" interval="0" timeout="60s"/>
<op id="p-stop" name="stop" interval="0" timeout="60s"/>
<op id="p-promote" name="promote" interval="0" timeout="60s"/>
<op id="p-demote" name="demote" interval="0" timeout="60s"/>
<op id="p-notify" name="notify" interval="0" timeout="60s"/>
<op id="p-monitor" name="monitor" interval="2s" timeout="30s"/>
<op id="p-primary" name="monitor" interval="1s" timeout="30s" role="Master"/>
</operations></primitive></master>
"""
TOGETHER = """
<rsc_colocation id="beside" rsc="address" with-rsc="db" with-rsc-role="Master" score="INFINITY"/>
<rsc_order id="behind" first="db" first-action="promote" then="address" then-action="start"
 symmetrical="false"/>
<rsc_order id="before" first="db" first-action="demote" then="address" then-action="stop"
 symmetrical="false"/>
"""


ATTRIBUTE = """\
#!/bin/sh
# Pacemaker 2.1.5 takes the value of "-p -v -INFINITY" for options, and the agent waits for ever.
left=$#
while [ $left -gt 0 ]; do
    word=$1; shift; left=$((left - 1))
    if [ "$word" = -v ]; then word=--update=$1; shift; left=$((left - 1)); fi
    set -- "$@" "$word"
done
exec /usr/sbin/crm_attribute.real "$@"
"""


class PacemakerReplicas(Replicated, Pacemakers):
    """The Pacemaker setup with the same agent parameters and intervals."""

    constraints = TOGETHER

    def configure(self) -> None:
        super().configure()
        programs = self.outlets.directory / "sbin"
        shutil.copy("/usr/sbin/crm_attribute", programs / "crm_attribute.real")
        (programs / "crm_attribute").write_text(ATTRIBUTE)
        (programs / "crm_attribute").chmod(0o755)

    @property
    def resources(self) -> str:  # type: ignore[override]
        service = copied_recipe(self._names, self.directory).replace("\\\n", " ")
        line = next(line for line in service.splitlines() if "agent =" in line)
        words = shlex.split(line.partition("pgsql ")[2])
        pairs = (word.partition("=") for word in words)
        parameters = "".join(
            f'\n<nvpair id="p-{name}" name="{name}" value="{value}"/>' for name, _, value in pairs
        )
        address = GROUP[GROUP.index('<primitive id="address"') : GROUP.index("</primitive>")] + "</primitive>"
        return REPLICA.replace("PARAMETERS", parameters) + address

    def is_ready(self) -> bool:
        return super().is_ready() and self.follows("crm_attribute", "pgsql")

    def move(self) -> None:
        ban = f'<rsc_location id="ban" rsc="db" role="Master" node="{self.active.name}" score="-INFINITY"/>'
        self._call("cibadmin", "--create", "--scope", "constraints", "--xml-text", ban)


def _cable(pair: Pair) -> None:
    node = pair.active
    pair.unplug(node)
    time.sleep(SHORT)
    pair.plug_in(node)


ROWS = [
    Row("postmaster", "PostgreSQL is killed", lambda pair: pair.kill(f"postgres -D {DATA}")),
    Row("process", "one of its processes is killed", lambda pair: pair.kill("postgres: walwriter")),
    Row("disk", "the disk of the primary is full", lambda pair: pair.fill_disk()),
    Row("power", "the primary loses power", lambda pair: pair.crash(pair.active)),
    Row("replica", "the replica loses power", lambda pair: pair.crash(pair.idle)),
    Row("cable", "the primary is unplugged for 5 s", _cable),
    Row("move", "an operator moves the primary", lambda pair: pair.move()),
    Row("restart", "the daemon of the primary is restarted", lambda pair: pair.restart(pair.active)),
]
