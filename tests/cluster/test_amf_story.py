"""Programs that take part in AMF by the C headers, on a real ring."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from libais import linking
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.node import ROOT
from tests.harness.told import PATIENCE, Told
from tests.harness.wait import wait_until

UNIT = """
    unit {{
        name = {0}
        component {{
            name = a_in_{0}
        }}
        component {{
            name = b_in_{0}
        }}
    }}
"""
PROTECTION = """
    protection {{
        name = {0}
        member = {0}_in_x
        member = {0}_in_y
        member = {0}_in_z
    }}
"""
STORY = "\n".join(
    [
        "group {",
        "    name = story",
        "    active-units = 1",
        "    backup-units = 2",
        *map(UNIT.format, "xyz"),
        *map(PROTECTION.format, "ab"),
        "}",
    ]
)

ACTIVE, STANDBY = ("IN_SERVICE", "ACTIVE"), ("IN_SERVICE", "STANDBY")
STOPPED = ("QUIESCED", "OUT_OF_SERVICE")


class Stage:
    """A cluster for such programs."""

    def __init__(self, mix: str, directory: Path, text: str) -> None:
        self.cluster = Cluster(mix, directory, Settings(totem={"token": 1000, "token_coefficient": 0}))
        self._outputs = directory / "outputs"
        self._outputs.mkdir()
        for node in self.cluster.nodes.values():
            (node.directory / "amf.conf").write_text(text)

    def program(self, nodeid: int, *command: str) -> Told:
        """One of tests/c."""
        return Told(self.cluster[nodeid], self._outputs, *command)

    def component(self, name: str, nodeid: int) -> Told:
        """Its program of release A, registered."""
        program = self.program(nodeid, "amf_story", name)
        program.command("register")
        return program


@pytest.fixture
def text() -> str:
    """amf.conf."""
    return STORY


@pytest.fixture(params=[[1, 1, 1, 1], [1, 2, 3, 2]], ids=["one node", "three nodes"])
def places(request: pytest.FixtureRequest) -> list[int]:
    """Nodes of four programs."""
    return list(request.param)


@pytest.fixture
def stage(places: list[int], text: str, tmp_path: Path) -> Iterator[Stage]:
    mix = "a" * max(places)
    need(mix)
    stage = Stage(mix, tmp_path, text)
    with stage.cluster as cluster:
        cluster.start()
        yield stage


def test_the_story_of_the_documents(stage: Stage, places: list[int]) -> None:
    """As QUICKSTART of OpenAIS 0.70.1 tells it: of two units, one does the work."""
    xa, xb = stage.component("a_in_x", places[0]), stage.component("b_in_x", places[1])
    xa.hears(*ACTIVE)
    xb.hears(*ACTIVE)
    ya = stage.component("a_in_y", places[2])
    yb = stage.component("b_in_y", places[3])  # its unit is whole only now
    ya.hears(*STANDBY)
    yb.hears(*STANDBY)

    yb.command("unregister")
    ya.hears(*STOPPED)
    yb.command("register")
    ya.hears(*STANDBY)
    yb.hears(*STANDBY)

    yb.command("report")
    ya.hears(*STOPPED)
    yb.hears(*STOPPED)
    yb.command("clear")
    ya.hears(*STANDBY)
    yb.hears(*STANDBY)
    assert xa.new() == xb.new() == []

    xa.signal(signal.SIGKILL)
    xb.hears(*STOPPED)
    ya.hears("ACTIVE")
    yb.hears("ACTIVE")
    xa = stage.component("a_in_x", places[0])
    xa.hears(*STANDBY)
    xb.hears(*STANDBY)

    ya.signal(signal.SIGSTOP)  # it does not answer its healthcheck
    yb.hears(*STOPPED)
    xa.hears("ACTIVE")
    xb.hears("ACTIVE")


@pytest.mark.parametrize("places", [[1, 1, 2, 3]], ids=["three nodes"])
def test_the_node_of_the_active_unit_dies(stage: Stage, places: list[int]) -> None:
    for one in [stage.component("a_in_x", places[0]), stage.component("b_in_x", places[1])]:
        one.hears(*ACTIVE)
    standby = [stage.component("a_in_y", places[2]), stage.component("b_in_y", places[3])]
    for one in standby:
        one.hears(*STANDBY)
    stage.cluster[1].kill()
    for one in standby:
        one.hears("ACTIVE")


@pytest.mark.parametrize("places", [[1, 1]], ids=["one node"])
def test_programs_ask_and_follow_who_does_what(stage: Stage) -> None:
    xa = stage.component("a_in_x", 1)
    xa.command("state a")
    xa.hears("readiness 1, state 0, result 12")  # its unit is not whole
    xb = stage.component("b_in_x", 1)
    xa.hears(*ACTIVE)
    xb.hears(*ACTIVE)
    xa.command("state a")
    xa.hears("readiness 2, state 1, result 1")
    xa.command("track a")
    xa.hears("a has 1 members, error 1: a_in_x is 1")
    ya, yb = stage.component("a_in_y", 1), stage.component("b_in_y", 1)
    yb.hears(*STANDBY)
    xa.hears("a has 2 members, error 1: a_in_x is 1 a_in_y is 2")
    xa.command("untrack a")
    xa.command("state a")
    xa.hears("readiness 2, state 1, result 1")
    yb.command("unregister")
    ya.hears(*STANDBY, *STOPPED)
    xa.command("state b")
    xa.hears("readiness 2, state 0, result 12")


WORK = """
safAmfCluster = demo {
    safApp = shop {
        safSg = db {
            safSu = one {
                saAmfSUHostedByNode = node1
                safComp = server { }
            }
        }
        safSi = orders {
            safCsi = server {
                safCSIAttr = port {
                    5432
                }
            }
        }
    }
}
"""


@pytest.mark.parametrize("places", [[1]], ids=["one node"])
class TestPrograms:
    """Of release B."""

    @pytest.fixture
    def text(self) -> str:
        return WORK

    @pytest.mark.parametrize("way", ["compiled", "linked"])
    def test_those_of_openais_get_a_pointer_to_their_work(self, stage: Stage, way: str) -> None:
        component = "safComp=server,safSu=one,safSg=db,safApp=shop"
        program = stage.program(1, "amf_openais", component, way)
        program.hears("1 safCsi=server,safSi=orders,safApp=shop port=5432")

    def test_who_stops_to_follow_a_group_hears_no_more_of_it(self, stage: Stage) -> None:
        program = stage.program(1, "amf_tracking", "safCsi=server,safSi=orders,safApp=shop")
        program.hears("stopped: 0", "again: 1")

    def test_those_of_opensaf_find_the_names_of_later_versions(self, stage: Stage) -> None:
        component = "safComp=server,safSu=one,safSg=db,safApp=shop"
        work = "safCsi=server,safSi=orders,safApp=shop"
        stage.program(1, "amf_later", component, work).hears(
            "without a NUL: abc",
            "longest: 256",
            "too long: 7",
            f"1 for {work}, notification 0",
            *(f"{how}: {component} is 1, readiness 1, change 1" for how in ("allocated", "own", "callback")),
            "no such process: 12",
            "nothing to clear: 7",
            "reported: 1",
        )


@pytest.mark.parametrize("places", [[1, 2]], ids=["two nodes"])
class TestTheManual:
    """docs/programming/amf.md."""

    @pytest.fixture
    def text(self, tmp_path: Path) -> str:
        page = (ROOT / "docs" / "programming" / "amf.md").read_text()
        source, program = tmp_path / "orders.c", tmp_path / "orders"
        source.write_text(re.findall(r"^```c\n(.*?)^```", page, re.M | re.S)[0])
        flags = [*linking.cflags(), *linking.libs(["amf"])]
        subprocess.run(["cc", "-o", program, source, *flags], check=True)
        described = re.findall(r"^    safAmfCluster.*?^    }\n", page, re.M | re.S)[0]
        for name, here in {"/usr/local/bin/orders": program, "alpha": "node1", "beta": "node2"}.items():
            described = described.replace(name, str(here))
        return textwrap.dedent(described)

    def test_its_c_program_is_active_on_one_node_and_standby_on_the_other(self, stage: Stage) -> None:
        def said() -> list[tuple[str, str]]:
            asked = stage.cluster[1].popen([sys.executable, "-m", "tools.amf.command", "status"])
            output, _ = asked.communicate()
            return [] if asked.returncode else re.findall(r"(node\d) +(active|standby)", output)

        found = wait_until(said, PATIENCE, lambda: stage.cluster[1].log.text(0)[-3000:])
        assert found == [("node1", "active"), ("node2", "standby")]
