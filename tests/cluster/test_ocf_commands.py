"""Compares the C and Python implementations of the commands that resource agents call."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.node import ROOT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

FOLDER = ROOT / "libais" / "ocf" / "bin"
SERVICE = """
service db {
    run = /bin/sleep 1000
    copies = all
}
"""
LINES = """\
crm_attribute -G -n none
crm_attribute -n size -v 3
crm_attribute -Gqn size
crm_attribute --query --name=size
crm_attribute -l reboot -N node1 -n db.status -v HS:alone
crm_attribute -l reboot -N node1 -n db.status -G
crm_attribute -l reboot -N node1 -n db.status -G -q
crm_attribute -l forever -N node1 -n db.status -G -d nothing
crm_attribute -l forever -N nobody -n db.status -G -q
crm_attribute -l reboot -N node1 -n db.status -D
crm_attribute -l reboot -N node1 -n db.status -G -q
crm_attribute -p -v -INFINITY
crm_attribute -p -G -q
crm_attribute --promotion other -v 7
crm_attribute --promotion other -G
crm_master -l reboot -v 1000
crm_master -G
crm_master -Q -G
crm_master -D
crm_master --lifetime forever --quiet --update 1001
crm_master --lifetime forever --quiet --get-value --node node1
crm_master --lifetime forever --delete-attr
attrd_updater --private --lifetime reboot --name lsn --update 1
attrd_updater --private --lifetime reboot --name lsn --query
attrd_updater -n "a b" -U "<&>" -d 5
attrd_updater -n "a b" -Q
attrd_updater -n "a b" -Q -N node1
attrd_updater -n none -Q -A
attrd_updater -U 3
crm_attribute --nonsense
crm_mon -1 --output-as=xml
crm_mon -X
"""


@pytest.mark.tier("all")
def test_c_and_python_commands_give_the_same_output(tmp_path: Path) -> None:
    need("a")
    python = tmp_path / "bin"
    python.mkdir()
    for command in ("crm_attribute", "crm_master", "attrd_updater", "crm_mon"):
        start = f'exec "{sys.executable}" -I -S "{FOLDER}/start.py" {command} "$@"'
        (python / command).write_text(f"#!/bin/sh\n{start}\n")
        (python / command).chmod(0o755)
    assert os.access(FOLDER / "../../lib/ocf", os.X_OK), "make libais builds it"
    with Cluster("a", tmp_path / "cluster", Settings()) as cluster:
        node = cluster.nodes[1]
        (node.directory / "amf.conf").write_text(SERVICE)
        cluster.start()

        def run(line: str, folder: Path) -> tuple[int, str, str]:
            environment = [
                f"PATH={folder}:{os.environ['PATH']}",
                "OCF_RESOURCE_INSTANCE=db.pgsql:1",
                "OCF_RESKEY_CRM_meta_on_node=node1",
                "SA_AMF_COMPONENT_NAME=safComp=program,safSu=node1,safSg=db,safApp=db",
                f"AISEXEC_PYTHON={sys.executable}",
            ]
            words = node.host.enter(["env", *environment, "sh", "-c", line])
            done = subprocess.run(words, capture_output=True, text=True)
            return done.returncode, done.stdout, done.stderr

        wait_until(lambda: 'role="Promoted"' in run("crm_mon -1", python)[1], 20, "the service runs")
        # Every command is idempotent, so both implementations can run it.
        output = [(line, run(line, FOLDER), run(line, python)) for line in LINES.splitlines()]
        assert [(line, one) for line, one, _ in output] == [(line, other) for line, _, other in output]
        assert [status for _, (status, *_), _ in output].count(0) > 15
