"""The page of aisexec-exporter in a real browser, while links and nodes fail and a service moves."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness import browser
from tests.harness.browser import Browser
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings

pytestmark = [pytest.mark.alone, pytest.mark.more]

URL = "http://127.0.0.1:9674/"
SOON = 2.0
"""Seconds allowed for a change in the daemon to appear on the page."""
UGLY = '<img src=x onerror="document.title=1">\n"quoted"'
HOLD = """
import sys, threading
from libais import lck
def hold():
    with lck.Handle() as locks, locks.exclusive(sys.argv[1]):
        sys.stdin.read()
for _ in range(2):
    threading.Thread(target=hold).start()
"""
SERVICE = """
service web {
    run = /bin/sleep 1000
    nodes = node2 node3
}
"""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    need("aaa")
    if browser.missing():
        pytest.skip(f"needs packages: {browser.missing()}")
    settings = Settings(transport="knet", links=2, totem={"token": 1000, "token_coefficient": 0})
    with Cluster("aaa", tmp_path, settings) as cluster:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE)
        cluster.start()
        yield cluster


@pytest.mark.timeout(240)
def test_page_shows_cluster_changes_promptly(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster[1]
    command = [sys.executable, "-m", "tools.exporter.command", "--state-dir", tmp_path]
    exporter = node.popen(command)
    assert exporter.stdout is not None
    exporter.stdout.readline()
    with Browser(node, URL) as page:
        page.wait_for("healthy", 20)
        page.wait_for("web\tnode2\tactive", 20)

        node.popen([sys.executable, "-c", HOLD, UGLY], stdin=subprocess.PIPE)
        page.wait_for("locks with waiters")
        page.wait_for(UGLY.replace("\n", r"\n"))
        assert page.run("document.images.length") == 0
        for width in (400, 1400):
            for dark in (False, True):
                page.resize(width, dark=dark)
                assert page.run("document.documentElement.scrollWidth") == width
                page.screenshot(tmp_path / f"{width}-{dark}.png")

        page.run("document.querySelector('summary').focus()")
        cluster.network.unplug(3, link=1)
        page.wait_for("link 1 to node3 is DOWN")
        assert page.run("document.activeElement.tagName") == "SUMMARY", "the keyboard's focus stays"
        page.wait_for("link down: 1 to node3", SOON)

        node.run([sys.executable, "-m", "tools.amf.command", "move", "web", "node3"])
        page.wait_for("web\tnode3\tactive", SOON)

        cluster[3].kill()
        cluster.wait_formed((1, 2))
        page.wait_for("node3 lost: ", SOON)
        page.wait_for("missing: node3", SOON)
        page.wait_for("The node has crashed, hangs, or cannot be reached", SOON)
        cluster.network.plug_in(3, link=1)
        cluster.start()
        page.wait_for("node3 joined", SOON)

        # Open an entry with the keyboard.
        page.run("document.querySelector('details:not([open]) summary').focus()")
        shown = page.run("document.querySelectorAll('details[open]').length")
        page.do("Input.dispatchKeyEvent", type="keyDown", key="Enter", windowsVirtualKeyCode=13, text="\r")
        assert page.run("document.querySelectorAll('details[open]').length") == shown + 1

        node.stop()
        page.wait_for("the daemon is not running on this node", SOON)
