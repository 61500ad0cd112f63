"""Follows docs/operating/without-a-nodelist.md on two machines."""

from __future__ import annotations

import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest

from aisexec_tools.lab import Network
from tests.conftest import need
from tests.harness.cluster import prefix
from tests.harness.machine import Machine
from tests.harness.node import TIMEOUT
from tests.harness.reader import CONFIG, Page
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("all")


def test_nodes_find_each_other(tmp_path: Path) -> None:
    need("aa")
    page = Page("without-a-nodelist", site=None)
    with Network(prefix(), "192.0.2") as network, ExitStack() as stack:
        machines = []
        for number in (1, 2):
            machine = Machine(network.add_host(number), tmp_path / f"machine{number}", {})
            stack.callback(machine.close)
            machine.write(CONFIG, page.block("totem"))
            machines.append(machine)
        first, second = machines
        first.run(page.command("corosync-keygen"))
        key = page.command("/etc/corosync/authkey")
        shutil.copy2(first.path(key), second.path(key))
        for machine in machines:
            machine.run(page.command("aisexec"))

        def status() -> str:
            terminal = first.start(page.command("aisctl status"))
            terminal.wait()
            return terminal.output.text()

        wait_until(lambda: all(machine.address in status() for machine in machines), TIMEOUT, status)
