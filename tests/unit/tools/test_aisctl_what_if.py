"""The table of `aisctl node what-if`."""

from contextlib import nullcontext
from types import SimpleNamespace

from aisexec_ipc.layouts.amf import Entity, Row
from aisexec_tools.aisctl import node
from aisexec_tools.aisctl.main import main

TABLE = """\
SERVICE  FROM   TO       AFTER AT MOST
web      alpha  nobody
  beta cannot take web over (cannot start: no nginx); the cluster would still try
db       alpha  nobody
  until alpha is confirmed off; then beta
cache    alpha  unknown
  this node has no quorum
mail     alpha  nobody
dns      alpha  beta     2.5 s
"""


def test_reasons_stand_below_their_rows(monkeypatch, capsys):
    notes = {
        "web": "nobody: beta cannot take web over (cannot start: no nginx); the cluster would still try",
        "db": "nobody until alpha is confirmed off; then beta",
        "cache": "unknown: this node has no quorum",
        "mail": "nobody",
    }
    rows = [Row(Entity.INSTANCE, name, name, "alpha", note) for name, note in notes.items()]
    rows.append(Row(Entity.INSTANCE, "dns", "dns", "alpha", "beta", nodeid=2, after=2500))
    monkeypatch.setattr(node, "find_node", lambda name: SimpleNamespace(nodeid=1))
    monkeypatch.setattr(node, "connect", lambda: nullcontext(SimpleNamespace(what_if=lambda nodes: rows)))
    monkeypatch.setattr(node, "_warn_of_catching_up", lambda amf: None)
    assert main(["node", "what-if", "alpha"]) == 0
    assert capsys.readouterr().out == TABLE
