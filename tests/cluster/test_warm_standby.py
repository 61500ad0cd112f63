"""The example of docs/programming/amf.md loses no acknowledged change. `Sessions.add` checks each answer."""

from __future__ import annotations

import pytest

from aisexec_tools.aisctl.init import TIMING
from tests.conftest import need
from tests.harness.config_file import Settings
from tests.harness.sessions import EXAMPLES, SERVER, Sessions, running


@pytest.mark.tier("ci")
def test_manual_prints_the_shipped_server():
    assert (EXAMPLES / "sessions.py").read_text().endswith(SERVER)


@pytest.mark.tier("all")
def test_session_survives_a_restart_a_partition_and_sigterm(tmp_path):
    need("aaa")
    with running(tmp_path, Settings()) as sessions:
        for event in (Sessions.restart, Sessions.partition, Sessions.terminate):
            sessions.longest_wait(event)


@pytest.mark.tier("all")
def test_session_survives_a_rolling_restart_and_a_crash_on_two_nodes(tmp_path):
    need("aa")
    with running(tmp_path, Settings(quorum={"two_node": 1}), "aa") as sessions:
        for event in (Sessions.restart, Sessions.restart, Sessions.crash):
            sessions.longest_wait(event)


@pytest.mark.tier("all")
def test_client_keeps_retrying_for_the_whole_lease_of_a_lost_node(tmp_path):
    need("aaa")
    with running(tmp_path, Settings(totem=dict(TIMING))) as sessions:
        sessions.longest_wait(Sessions.lose)
