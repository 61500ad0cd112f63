"""The C subscriber of events.md runs as the page says."""

import subprocess

import pytest

import libais
from libais import linking
from tests.conftest import need
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.pages import ROOT, blocks

pytestmark = pytest.mark.tier("ci")


def test_c_subscriber_reports_lost_events(new_cluster, tmp_path):
    need("gcc")
    page = ROOT / "docs/programming/events.md"
    (source,) = (block.text for block in blocks([page]) if "saEvtDispatch" in block.text)
    program = tmp_path / "listener"
    command = ["gcc", "-x", "c", "-", "-o", program, "-Wall", "-Werror", *linking.cflags(), *linking.libs()]
    subprocess.run(command, input=source, text=True, check=True)
    nodes = new_cluster("a", Settings(extra="evt {\n    clients_bytes: 10000\n}\n"))
    nodes.start()
    listener = nodes[1].popen(["stdbuf", "-oL", program])
    with inside(nodes[1]), libais.connect() as cluster:
        weather = cluster.events("weather", subscribe=False)
        weather.publish(b"12 degrees", retention_time=3600)
        assert listener.stdout.readline() == "subscription 1: 12 degrees\n"
        weather.publish(bytes(20_000))
        assert listener.stdout.readline() == "subscription 1 has lost events\n"
