"""Debian machines with nginx, and a client that is not a node."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.readers import Site
from tests.harness.reader import TIMEOUT, Page
from tests.harness.shared.drop_in.shared_disk import see
from tests.harness.wait import wait_until

CLIENT = "witness"


@contextmanager
def web_site(directory: Path, nodes: Sequence[str]) -> Iterator[Site]:
    """Provide nodes that have the package but no cluster yet. Each one's web page is its name."""
    if reason := debian.missing():
        pytest.skip(reason)
    with closing(Site("12", directory, [*nodes, CLIENT], package_for("12"), "nginx")) as site:
        Page("installation", site).type_at_once("apt-get install ./aisexec", " ".join(nodes), keys="y\n")
        for name in nodes:
            site.machines[name].run("cp /etc/hostname /var/www/html/index.html")
        yield site


def reboot(site: Site, active: str, standby: str, port: int = 80) -> None:
    """Reboot the active node. The standby must answer meanwhile, and the cluster become healthy again."""
    machine = site.machines[active]
    machine.shut_down()
    wait_for_answer(site, standby, port=port)
    machine.boot()
    see(machine, "aisctl status")


def wait_for_answer(site: Site, *nodes: str, port: int = 80) -> None:
    """Wait until the client gets the page of one of these nodes from the manual's virtual IP."""

    def has_answer() -> bool:
        output = site.machines[CLIENT].call(f"curl --silent --max-time 2 http://192.0.2.10:{port}/")[1]
        return output.strip() in nodes

    def explain() -> str:
        return site.machines[nodes[0]].call("aisctl status || true; journalctl -n 60 --no-pager")[1]

    wait_until(has_answer, TIMEOUT, explain, poll=0.5)
