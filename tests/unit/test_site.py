"""In a real browser without a network, the site finds pages, folds its sidebar and draws its diagrams."""

import importlib.util
import os
import re
import shutil
import subprocess
import sys
from urllib.parse import quote

import pytest

from tests.harness.pages import PAGES, ROOT

pytestmark = [pytest.mark.tier("all"), pytest.mark.alone, pytest.mark.timeout(900)]

SITE = ROOT / "build" / "docs"
FLAGS = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--host-resolver-rules=MAP * ~NOTFOUND",
    # The page's clock advances only while the page is idle, so a slow machine changes nothing.
    "--virtual-time-budget=30000",
)

SEARCHES = {
    "virtual IP": "operating/virtual-ip",
    "VIP": "operating/virtual-ip",
    "two_node": "operating/quorum",
    "confirm-off": "operating/fencing",
    "STONITH": "operating/fencing",
    "split brain": "operating/quorum",
    "maintenance mode": "operating/maintenance",
    "add a node": "operating/changing-the-configuration",
    "rolling upgrade": "operating/upgrading",
    "firewall ports": "operating/security",
    "qdevice": "operating/quorum-device",
    "watchdog": "operating/fencing",
    "DRBD": "operating/drbd",
    "Prometheus": "operating/alerts",
    "restore backup": "operating/backup",
    "failback": "operating/placement",
    "no quorum": "operating/troubleshooting",
    "failover time": "operating/tuning",
    "webhook": "operating/alerts",
    "migrate from Pacemaker": "operating/coming-from-pacemaker",
}
"""What operators search for, and the page that answers it."""

WITH_DIAGRAMS = [page for page in PAGES if page.parent != ROOT and "```mermaid" in page.read_text()]


@pytest.fixture(scope="module")
def browse(tmp_path_factory):
    """Build the site, and provide a function that returns a page's HTML after its scripts have run."""
    browser = shutil.which("chromium") or shutil.which("chromium-browser")
    if browser is None:
        pytest.skip("chromium is not installed")
    if importlib.util.find_spec("sphinx") is None:
        pytest.skip("Sphinx is not installed; `make docs` installs it")
    build = [sys.executable, "-m", "sphinx", "--quiet", "--doctree-dir", "build/doctrees", "docs", SITE]
    subprocess.run(build, cwd=ROOT, check=True)
    command = [browser, *FLAGS, f"--user-data-dir={tmp_path_factory.mktemp('browser')}", "--dump-dom"]
    if os.geteuid() == 0:
        command.append("--no-sandbox")  # Chromium does not start as root otherwise.

    def load(address):
        done = subprocess.run([*command, f"{SITE.as_uri()}/{address}"], capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    return load


def results(browse, query):
    page = browse(f"search.html?q={quote(query)}")
    return re.findall(r'<a href="([^"#]*)\.html[^"]*" data-score', page)


@pytest.mark.parametrize("query", SEARCHES)
def test_right_page_is_among_the_first_three(browse, query):
    assert SEARCHES[query] in results(browse, query)[:3]


def test_search_finds_python_objects(browse):
    assert any(page.startswith("reference/python-") for page in results(browse, "ShortLeaseWarning"))


def test_sidebar_opens_only_the_group_of_the_current_page(browse):
    groups = re.findall(r"(?s)<details([^>]*)>(.*?)</details>", browse("operating/fencing.html"))
    assert len(groups) > 5
    assert ["current-page" in entries for state, entries in groups if "open" in state] == [True]


@pytest.mark.parametrize("source", WITH_DIAGRAMS, ids=lambda page: str(page.relative_to(ROOT)))
def test_diagrams_are_drawn(browse, source):
    page = browse(source.relative_to(ROOT / "docs").with_suffix(".html"))
    kinds = re.findall(r'<svg [^>]*aria-roledescription="([^"]*)"', page)
    assert len(kinds) == source.read_text().count("```mermaid")
    assert "error" not in kinds
