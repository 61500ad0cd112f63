"""Prepares the machines and the playbooks for Patroni with a third node, as in docs/operating/ansible.md."""

from __future__ import annotations

import re
from contextlib import ExitStack
from pathlib import Path

from aisexec_tools.aisctl.init import TIMING
from tests.drop_in.playbooks.controller import Controller
from tests.drop_in.year.client import Client
from tests.drop_in.year.patroni_setups import WITHOUT_DATABASE, ThirdNode
from tests.drop_in.year.recipe import ADDRESS, ask
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT
from tests.harness.pages import ROOT


def from_page(pattern: str) -> str:
    found = re.search(pattern, (ROOT / "docs/operating/ansible.md").read_text())
    assert found, f"ansible.md has nothing like {pattern!r}"
    return found[0]


class PatroniController(Controller):
    """Its client writes to the virtual IP. Afterwards, `directory` has each machine's log."""

    def __init__(self, directory: Path, undo: ExitStack) -> None:
        self._recipe = recipe = ThirdNode(directory)
        super().__init__(directory, recipe.name, undo)
        undo.callback(self._save_logs)
        self.edit("inventory.ini", "\n[cluster:vars]", from_page("gamma nodeid.*\n") + "\n[cluster:vars]")
        timeouts = "".join(from_page(f" {key}: {value}\n") for key, value in TIMING.items())
        self.edit("corosync.conf.j2", "totem {\n", "totem {\n" + timeouts)
        self.edit("corosync.conf.j2", "amf {", "amf {\n" + from_page("fence_required: no"))
        self.edit("corosync.conf.j2", "logging {", recipe.block("kv {") + "logging {")
        (self.playbooks / "amf.conf.j2").write_text(recipe.services())
        self.client = Client(self._host, [ADDRESS], directory / "rows")
        undo.callback(self.client.close)

    def _prepare(self, name: str) -> None:
        if name == SPARE:
            self.servers[name].run(WITHOUT_DATABASE + from_page("useradd [^`]*"), TIMEOUT)
        else:
            self._recipe.prepare(self.servers[name])
        super()._prepare(name)

    def _save_logs(self) -> None:
        for name in self.servers.running():
            _, log = self.servers[name].call("journalctl --no-pager -o short-precise")
            (self.directory / f"{name}.txt").write_text(log)

    def primary(self) -> str:
        (name,) = (one for one in PAIR if ask(self.servers[one], "select pg_is_in_recovery()") == "f")
        return name
