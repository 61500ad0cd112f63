"""Tests an AMF-aware Python application on real nodes."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pytest

from aisexec_tools.lab import Network
from tests.conftest import NewCluster, need
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

TIMEOUT = 30.0
PROGRAM = Path(__file__).parents[1] / "harness" / "component.py"

UNIT = """
            safSu = {name} {{
                saAmfSUHostedByNode = {name}
                safComp = painter {{
                }}
            }}
"""

SERVICE = """
safAmfCluster = demo {{
    safApp = paint {{
        safSg = painters {{
            saAmfCompInstantiateCmd = {python}
            saAmfCompInstantiateCmdArgv = {program} {notes}
            safHealthcheckKey = alive {{
                saAmfHealthcheckPeriod = 500ms
            }}
            {units}
        }}
        safSi = work {{
            safCsi = painter {{
                safCSIAttr = colour {{
                    red
                }}
            }}
        }}
    }}
}}
"""


def test_component_receives_its_roles_and_the_stop_request(tmp_path: Path) -> None:
    need("aaa")
    notes = tmp_path / "notes"
    notes.touch()
    text = SERVICE.format(
        python=sys.executable,
        program=shutil.copy(PROGRAM, tmp_path),  # An argument cannot contain a space, but our path may.
        notes=notes,
        units="".join(UNIT.format(name=f"node{number}") for number in (1, 2)),
    )

    def seen() -> str:
        return notes.read_text() + "".join(node.log.text(0) for node in cluster.nodes.values())

    def wait_for(*lines: str) -> None:
        wait_until(lambda: set(lines) <= set(notes.read_text().splitlines()), TIMEOUT, seen)

    with Cluster("aaa", tmp_path, Settings(), Network(prefix())) as cluster:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(text)
        cluster.start()
        wait_for("node1 active red", "node2 standby red")
        cluster.nodes[1].stop()
        wait_for("node1 stops", "node1 ends", "node2 active red")
        written = notes.read_text().splitlines()
        assert written.index("node1 stops") < written.index("node2 active red")


SERVER_OF_SEVERAL = """
import sys
from libais import amf

def work(role):
    colour = role.attributes["colour"]
    notes.write(f"{role.state.name} {colour}\\n".encode())
    role.changed.wait()
    notes.write(f"stopped {colour}\\n".encode())

with open(sys.argv[1], "ab", buffering=0) as notes, amf.Component() as component:
    component.serve(work)
"""


@pytest.mark.tier("all")
def test_component_serves_two_instances(new_cluster: NewCluster, tmp_path: Path) -> None:
    notes, program = tmp_path / "notes", tmp_path / "program.py"
    notes.touch()
    program.write_text(SERVER_OF_SEVERAL)
    units = UNIT.format(name="node1")
    text = SERVICE.format(python=sys.executable, program=program, notes=notes, units=units)
    second = "safSi = more {\nsafCsi = painter {\nsafCSIAttr = colour {\nblue\n}\n}\n}\n"
    cluster = new_cluster("a")
    (cluster[1].directory / "amf.conf").write_text(text.replace("safSi = work", f"{second}safSi = work"))
    cluster.start()
    wait_until(lambda: notes.read_text().count("ACTIVE") == 2, TIMEOUT, lambda: cluster[1].log.text(0))
    assert "stopped" not in notes.read_text()
    cluster[1].stop()
    assert sorted(notes.read_text().splitlines()[2:]) == ["stopped blue", "stopped red"]
