"""Promotable agents in amf.conf: the options `standby` and `promoted`."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.harness.shared.unit.config_amf import cluster, wrong

DB = """
service db {
    mount = /dev/vg/pg /srv/pg
    address = 192.0.2.10/24
    agent = ocf:heartbeat:pgsql pgdata=/srv/pg
    standby = STANDBY
    run = /usr/sbin/pgbouncer
}
"""


@pytest.mark.parametrize(("written", "standby"), [("all", 2), ("1", 1), ("5", 2)])
def test_steps_up_to_the_agent_also_run_on_standbys(tmp_path: Path, written: str, standby: int) -> None:
    made = cluster(tmp_path, DB.replace("STANDBY", written))
    assert (made.groups[0].active, made.groups[0].standby) == (1, standby)
    names = [one.name.partition(",")[0].removeprefix("safComp=") for one in made.units[0].components]
    assert names == ["mount", "pgsql", "address", "pgbouncer"]
    assert [one.standby for one in made.units[0].components] == [True, True, False, False]
    assert [one.promotes for one in made.units[0].components] == [False, True, False, False]


@pytest.mark.parametrize(
    ("lines", "promoted", "standby"),
    [("promoted = all", 3, 2), ("promoted = 2", 2, 2), ("promoted = 9\nstandby = 0", 3, 0)],
)
def test_promoted_on_several_nodes(tmp_path: Path, lines: str, promoted: int, standby: int) -> None:
    made = cluster(tmp_path, f"service a {{\nagent = ocf:heartbeat:galera\n{lines}\n}}")
    assert (made.groups[0].active, made.groups[0].standby) == (promoted, standby)
    assert made.instances[0].active == promoted
    assert made.units[0].components[0].promotes


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("agent = ocf:heartbeat:pgsql\nstandby = some", "write standby = all, or a number"),
        ("agent = ocf:heartbeat:pgsql\nstandby = all\ncopies = 2", "remove one"),
        ("run = x\nstandby = all", "move it below an 'agent' step that can be promoted"),
        ("agent = ocf:heartbeat:pgsql\npromotable = all", "write standby = all"),
        ("agent = ocf:heartbeat:galera\npromoted = 0", "write promoted = all, or a number"),
        ("agent = ocf:heartbeat:galera\npromoted = all\ncopies = all", "'promoted' already sets the number"),
        ("agent = ocf:heartbeat:galera\npromoted = all\naddress = 192.0.2.10/24", "'with = a'"),
        ("run = x\npromoted = all", "move it below an 'agent' step that can be promoted"),
        ("unit = x.service\nprepare = y", "set ExecStartPre= with 'systemctl edit x.service'"),
    ],
)
def test_invalid_replica_options_are_reported(tmp_path: Path, text: str, message: str) -> None:
    (found,) = wrong(tmp_path, f"service a {{\n{text}\n}}")
    assert message in found
