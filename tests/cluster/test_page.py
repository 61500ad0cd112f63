"""The page of aisexec-exporter in a real browser, during failures and with many services."""

from __future__ import annotations

import contextlib
import signal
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
from tests.harness.forking import AISCTL
from tests.harness.node import Node
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.alone, pytest.mark.tier("all")]

URL = "http://127.0.0.1:9674/"
SOON = 2.0
"""Seconds allowed for a change in the daemon to appear on the page."""
POLL = 0.2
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
DATABASE = """
service db {
    run = /bin/sleep 1001
    nodes = node3 node1
}
"""
ENTRIES = """Object.fromEntries([...document.querySelectorAll("#%s li")].map(
    (li) => [li.firstChild.textContent, [...li.children].slice(1).map((each) => each.textContent)]))"""


@contextlib.contextmanager
def running(mix: str, services: str, directory: Path, links: int = 1) -> Iterator[Cluster]:
    need(mix)
    if browser.missing():
        pytest.skip(f"needs packages: {browser.missing()}")
    settings = Settings(transport="knet", links=links, totem={"token": 2000, "token_coefficient": 0})
    with Cluster(mix, directory, settings) as cluster:
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(services)
        cluster.start()
        yield cluster


@pytest.fixture
def cluster(tmp_path: Path, links: int) -> Iterator[Cluster]:
    with running("aaa", SERVICE + DATABASE, tmp_path, links) as cluster:
        yield cluster


def start_exporter(node: Node) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "aisexec_tools.monitoring.exporter.command"]
    exporter = node.popen([*command, "--state-dir", node.directory])
    assert exporter.stdout is not None
    assert URL in exporter.stdout.readline()
    return exporter


def wait_entry(
    page: Browser, section: str, name: str, state: str, place: str = "", timeout: float = 60
) -> str:
    """Wait until a service or node is shown in `state` and at `place`, and return the text of its entry."""

    def entry() -> str | None:
        parts = page.run(ENTRIES % section).get(name)
        return " ".join(parts) if parts and parts[0] == state and place in parts[1] else None

    return str(wait_until(entry, timeout, lambda: f"{name} {state} {place} in\n{page.text()}", POLL))


def wait_headline(page: Browser, begin: str) -> None:
    def shown() -> bool:
        parts = page.run("[...document.querySelectorAll('[role=status] > *')].map((one) => one.textContent)")
        return ": ".join(parts).startswith(begin)

    wait_until(shown, 60, lambda: f"the headline {begin!r}\n{page.text()}", POLL)
    assert page.run("document.title").startswith(begin.partition(":")[0])


def check_layout(page: Browser, stem: Path) -> None:
    """Check the order of the sections and that nothing overflows, on a phone and a desktop."""
    for width, dark in ((360, True), (1100, False)):
        page.resize(width, dark=dark)
        assert page.run("document.documentElement.scrollWidth") == width
        services, nodes, tables, token = (
            page.run(f"document.getElementById('{name}').getBoundingClientRect().top")
            for name in ("services", "nodes", "tables", "network")
        )
        assert services < nodes < tables < token
        page.screenshot(stem.with_name(f"{stem.name}-{width}.png"))


@pytest.mark.timeout(300)
@pytest.mark.parametrize("links", [1])
def test_both_sides_of_a_partition(cluster: Cluster, tmp_path: Path) -> None:
    for nodeid in (1, 3):
        start_exporter(cluster[nodeid])
    with Browser(cluster[1], URL) as majority, Browser(cluster[3], URL) as minority:
        for page in (majority, minority):
            wait_entry(page, "services", "db", "healthy", "active on node3")
            wait_headline(page, "Healthy")

        cluster.partition((1, 2), (3,))
        assert "Next step: " in wait_entry(majority, "services", "db", "degraded", "active on node1")
        wait_entry(majority, "services", "web", "degraded", "active on node2")
        wait_entry(majority, "nodes", "node3", "lost")
        wait_headline(majority, "Degraded")
        for name in ("web", "db"):
            entry = wait_entry(minority, "services", name, "unknown")
            assert "Next step: " in entry
            assert "active on" not in entry
        for name in ("node1", "node2"):
            wait_entry(minority, "nodes", name, "unknown")
        wait_headline(minority, "Unknown")
        assert "nowhere" not in minority.text()
        check_layout(majority, tmp_path / "majority")
        check_layout(minority, tmp_path / "minority")

        cluster.heal()
        for page in (majority, minority):
            wait_headline(page, "Healthy")
            assert "Next step" not in page.text()


@pytest.mark.timeout(300)
def test_a_thousand_services_and_stale_data(tmp_path: Path) -> None:
    stopped = "".join(
        f"service idle{number:03} {{\n run = /bin/sleep 1000\n enabled = no\n}}\n" for number in range(999)
    )
    fault = tmp_path / "fault"
    web = f'service web {{\n run = /bin/sleep 1000\n check = /usr/bin/test ! -e "{fault}"\n'
    web += " every = 5s\n fall = 100\n}\n"
    with running("a", stopped + web, tmp_path) as cluster:
        node = cluster[1]
        exporter = start_exporter(node)
        with Browser(node, URL) as page:
            wait_entry(page, "services", "web", "healthy", "active on node1")
            fault.touch()
            wait_entry(page, "services", "web", "degraded", "active on node1")
            page.wait_for("1 degraded, 999 stopped")
            assert page.run("document.querySelector('#services li b').textContent") == "web"
            assert len(page.run(ENTRIES % "services")) == 20
            check_layout(page, tmp_path / "thousand")
            page.run("document.getElementById('further').click()")
            assert len(page.run(ENTRIES % "services")) == 220
            page.run("document.getElementById('filter').focus()")
            page.do("Input.insertText", text="IDLE998")
            assert list(page.run(ENTRIES % "services")) == ["idle998"]

            node.pause()
            wait_headline(page, "Stale: the daemon is not responding")
            page.do("Page.reload")
            wait_entry(page, "services", "web", "was degraded")
            assert "Next step" not in page.text()
            check_layout(page, tmp_path / "stale")
            node.resume()
            wait_headline(page, "Degraded")

            # A paused exporter leaves the connection open, as a dead network does.
            exporter.send_signal(signal.SIGSTOP)
            wait_headline(page, "Stale: cannot reach aisexec-exporter")
            exporter.send_signal(signal.SIGCONT)
            wait_headline(page, "Degraded")

            node.stop()
            wait_headline(page, "Stale: the daemon is not running on this node")
            exporter.kill()
            wait_headline(page, "Stale: cannot reach aisexec-exporter")


@pytest.mark.timeout(240)
@pytest.mark.parametrize("links", [2])
def test_page_shows_cluster_changes_promptly(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster[1]
    start_exporter(node)
    with Browser(node, URL) as page:
        wait_entry(page, "services", "web", "healthy", "active on node2")
        wait_headline(page, "Healthy")

        node.popen([sys.executable, "-c", HOLD, UGLY], stdin=subprocess.PIPE)
        page.wait_for("locks with waiters", 60)
        page.wait_for(UGLY.replace("\n", r"\n"))
        assert page.run("document.images.length") == 0
        check_layout(page, tmp_path / "healthy")

        page.run("document.querySelector('summary').focus()")
        cluster.network.unplug(3, link=1)
        page.wait_for("link 1 to node3 is DOWN")
        assert page.run("document.activeElement.tagName") == "SUMMARY", "the keyboard's focus stays"
        page.wait_for("link down: 1 to node3", SOON)

        node.run([AISCTL, "service", "move", "web", "node3"])
        wait_entry(page, "services", "web", "healthy", "active on node3", SOON)

        cluster[3].kill()
        cluster.wait_formed((1, 2))
        page.wait_for("node3 lost: ", SOON)
        wait_entry(page, "nodes", "node3", "lost", timeout=SOON)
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
