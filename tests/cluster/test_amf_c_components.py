"""Tests AMF-aware C applications on a real ring."""

from __future__ import annotations

import re
import signal
import subprocess
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from libais import linking
from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.component_process import ComponentProcess
from tests.harness.config_file import Settings
from tests.harness.node import ROOT, TIMEOUT
from tests.harness.shared.cluster.aisctl import ask
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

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
QUICKSTART = "\n".join(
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


class AmfCluster:
    """A cluster with an amf.conf, on which the test starts C programs."""

    def __init__(self, mix: str, directory: Path, text: str) -> None:
        self.cluster = Cluster(mix, directory, Settings(totem={"token": 1000, "token_coefficient": 0}))
        self._outputs = directory / "outputs"
        self._outputs.mkdir()
        for node in self.cluster.nodes.values():
            (node.directory / "amf.conf").write_text(text)

    def program(self, nodeid: int, *command: str) -> ComponentProcess:
        """Start a program of tests/c on the node."""
        return ComponentProcess(self.cluster[nodeid], self._outputs, *command)

    def component(self, name: str, nodeid: int) -> ComponentProcess:
        """Start and register a component that uses release A of the API."""
        program = self.program(nodeid, "amf_release_a", name)
        program.command("register")
        return program


@pytest.fixture
def text() -> str:
    """Return the text of amf.conf."""
    return QUICKSTART


@pytest.fixture(params=[[1, 1, 1, 1], [1, 2, 3, 2]], ids=["one node", "three nodes"])
def places(request: pytest.FixtureRequest) -> list[int]:
    """Return the node for each of four programs."""
    return list(request.param)


@pytest.fixture
def amf(places: list[int], text: str, tmp_path: Path) -> Iterator[AmfCluster]:
    mix = "a" * max(places)
    need(mix)
    amf = AmfCluster(mix, tmp_path, text)
    with amf.cluster as cluster:
        cluster.start()
        yield amf


@pytest.mark.tier("all")
def test_openais_quickstart_scenario(amf: AmfCluster, places: list[int]) -> None:
    """This follows QUICKSTART of OpenAIS 0.70.1, in which one of two units is active."""
    xa, xb = amf.component("a_in_x", places[0]), amf.component("b_in_x", places[1])
    xa.expect(*ACTIVE)
    xb.expect(*ACTIVE)
    ya = amf.component("a_in_y", places[2])
    yb = amf.component("b_in_y", places[3])  # This completes its unit.
    ya.expect(*STANDBY)
    yb.expect(*STANDBY)

    yb.command("unregister")
    ya.expect(*STOPPED)
    yb.command("register")
    ya.expect(*STANDBY)
    yb.expect(*STANDBY)

    yb.command("report")
    ya.expect(*STOPPED)
    yb.expect(*STOPPED)
    yb.command("clear")
    ya.expect(*STANDBY)
    yb.expect(*STANDBY)
    assert xa.new() == xb.new() == []

    xa.signal(signal.SIGKILL)
    xb.expect(*STOPPED)
    ya.expect("ACTIVE")
    yb.expect("ACTIVE")
    xa = amf.component("a_in_x", places[0])
    xa.expect(*STANDBY)
    xb.expect(*STANDBY)

    ya.signal(signal.SIGSTOP)  # It misses its health check.
    yb.expect(*STOPPED)
    xa.expect("ACTIVE")
    xb.expect("ACTIVE")


@pytest.mark.parametrize("places", [[1, 1, 2, 3]], ids=["three nodes"])
@pytest.mark.alone  # The components of a group must answer a heartbeat within 2 s.
def test_standby_unit_takes_over_when_the_active_node_dies(amf: AmfCluster, places: list[int]) -> None:
    for one in [amf.component("a_in_x", places[0]), amf.component("b_in_x", places[1])]:
        one.expect(*ACTIVE)
    standby = [amf.component("a_in_y", places[2]), amf.component("b_in_y", places[3])]
    for one in standby:
        one.expect(*STANDBY)
    amf.cluster[1].kill()
    for one in standby:
        one.expect("ACTIVE")


@pytest.mark.parametrize("places", [[1, 1]], ids=["one node"])
@pytest.mark.alone  # The components of a group must answer a heartbeat within 2 s.
def test_components_query_and_track_protection_groups(amf: AmfCluster) -> None:
    xa = amf.component("a_in_x", 1)
    xa.command("state a")
    xa.expect("readiness 1, state 0, result 12")  # Its unit is incomplete.
    xb = amf.component("b_in_x", 1)
    xa.expect(*ACTIVE)
    xb.expect(*ACTIVE)
    xa.command("state a")
    xa.expect("readiness 2, state 1, result 1")
    amf.cluster[1].log.wait_for("story on x: active", TIMEOUT)  # Only a unit that has answered is a member.
    xa.command("track a")
    xa.expect("a has 1 members, error 1: a_in_x is 1")
    ya, yb = amf.component("a_in_y", 1), amf.component("b_in_y", 1)
    yb.expect(*STANDBY)
    xa.expect("a has 2 members, error 1: a_in_x is 1 a_in_y is 2")
    xa.command("untrack a")
    xa.command("state a")
    xa.expect("readiness 2, state 1, result 1")
    yb.command("unregister")
    ya.expect(*STANDBY, *STOPPED)
    xa.command("state b")
    xa.expect("readiness 2, state 0, result 12")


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
    """Tests programs that use release B of the API."""

    @pytest.fixture
    def text(self) -> str:
        return WORK

    @pytest.mark.parametrize("way", ["compiled", "linked"])
    def test_openais_program_gets_a_pointer_to_its_csi_descriptor(self, amf: AmfCluster, way: str) -> None:
        component = "safComp=server,safSu=one,safSg=db,safApp=shop"
        program = amf.program(1, "amf_openais", component, way)
        program.expect("1 safCsi=server,safSi=orders,safApp=shop port=5432")

    def test_no_notification_arrives_after_tracking_stops(self, amf: AmfCluster) -> None:
        program = amf.program(1, "amf_tracking", "safCsi=server,safSi=orders,safApp=shop")
        program.expect("stopped: 0", "again: 1")

    def test_opensaf_program_finds_the_calls_of_later_versions(self, amf: AmfCluster) -> None:
        component = "safComp=server,safSu=one,safSg=db,safApp=shop"
        work = "safCsi=server,safSi=orders,safApp=shop"
        amf.program(1, "amf_b04", component, work).expect(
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
    """Runs the example of docs/programming/amf.md."""

    @pytest.fixture
    def text(self, tmp_path: Path) -> str:
        page = (ROOT / "docs" / "programming" / "amf.md").read_text()
        source, program = ROOT / "libais/examples/sessions.c", tmp_path / "sessions"
        flags = [*linking.cflags(), *linking.libs(["amf", "ckpt"])]
        subprocess.run(["cc", "-o", program, source, *flags], check=True)
        service = re.findall(r"^    service .*?^    }\n", page, re.M | re.S)[0]
        return textwrap.dedent(re.sub(r"run = .*\n.*address = .*", f"run = {program}", service))

    def test_c_example_is_active_on_one_node_and_standby_on_the_other(self, amf: AmfCluster) -> None:
        outputs = []

        def roles() -> list[tuple[str, str]]:
            outputs.append(ask(amf.cluster[1], "status", None))
            services = outputs[-1].get("services", ())
            return [(node, role) for one in services for role in ("active", "standby") for node in one[role]]

        expected = [("node1", "active"), ("node2", "standby")]
        assert wait_until(lambda: roles() == expected, TIMEOUT, lambda: str(outputs[-1]))
