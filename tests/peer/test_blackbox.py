"""Tests corosync-blackbox with corosync and aisexec, and the flight data of a daemon that died."""

from __future__ import annotations

import json
import re
import signal
import sys
from pathlib import Path

import pytest

from aisexec_ipc.blackbox import read_recording, ring_path
from tests.conftest import NewCluster
from tests.harness.node import Node
from tests.harness.wait import wait_until

KEY = "runtime.blackbox.dump_flight_data"
OURS = (sys.executable, "-m", "aisexec_tools.corosync.blackbox")


def texts(node: Node, *options: str) -> list[str]:
    """Run our corosync-blackbox with the node's configuration, and return the texts of the records."""
    command = ["env", f"COROSYNC_MAIN_CONFIG_FILE={node.configuration}", *OURS, "--json", *options]
    output = node.run(command)
    return [record["text"] for record in json.loads(output[output.index("{") :])["records"]]


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize("mix", ["s", "a"])
def test_blackbox_dumps_a_running_daemon(mix: str, new_cluster: NewCluster) -> None:
    cluster = new_cluster(mix)
    cluster.start()
    node = cluster[1]
    text = node.run(OURS)
    assert "notice  [TOTEM ] " in text
    assert re.search(r"A new membership \(1\.[0-9a-f]+\) was formed\. Members joined: 1", text)
    # The log file has no messages below level info.
    assert "debug   [TOTEM ] " in text
    assert "entering OPERATIONAL state." in text
    assert "entering OPERATIONAL state." not in node.log.text()
    # A second recording has the later records, even if it is requested at once.
    again = texts(node)
    assert len(again) > len(text.splitlines()) - 3
    assert any(line.startswith("entering OPERATIONAL") for line in again)
    # Setting the key directly also dumps the flight data, and the key keeps its value.
    before = (node.state_dir / "fdata").resolve().stat().st_mtime_ns
    node.run(["corosync-cmapctl", "-s", KEY, "str", "please"])
    wait_until(lambda: (node.state_dir / "fdata").resolve().stat().st_mtime_ns > before, 20, "a new dump")
    assert f"{KEY} (str) = please" in node.run(["corosync-cmapctl", "-g", KEY])


@pytest.mark.tier("ci")
def test_restarted_daemon_saves_the_flight_data_of_a_dead_one(new_cluster: NewCluster) -> None:
    cluster = new_cluster("a")
    cluster.start()
    node = cluster[1]
    node.signal(signal.SIGUSR2)
    node.log.wait_for(r"Flight data is in \S+/fdata-", 20)
    dumps = len(list(node.state_dir.glob("fdata-*")))

    node.kill()
    assert any("A new membership" in text for text in texts(node))
    killed = node.pid
    node.start()
    node.log.wait_for(rf"The previous daemon \(process {killed}\) did not shut down cleanly\.", 20)
    cluster.wait_formed()
    assert len(list(node.state_dir.glob(f"fdata-*-{killed}"))) >= 1
    # File names have a resolution of one second.
    assert len(list(node.state_dir.glob("fdata-*"))) in (dumps, dumps + 1)

    node.signal(signal.SIGSEGV)
    node.wait()
    recording = read_recording(Path(ring_path(str(node.state_dir))).read_bytes())
    assert recording.crash.startswith("Fatal Python error: Segmentation fault")
    node.start()
    node.log.wait_for("It crashed: Fatal Python error: Segmentation fault", 20)
    cluster.wait_formed()

    mark = node.log.mark()
    node.stop()
    node.start()
    cluster.wait_formed()
    assert "did not shut down cleanly" not in node.log.text(mark)
