"""The examples of docs/programming/amf.md lose no acknowledged change. `Sessions.add` checks each answer."""

from __future__ import annotations

import pytest

from aisexec_tools.aisctl.init import TIMING
from tests.conftest import need
from tests.harness.config_file import KNET_TOKEN, Settings, encryption
from tests.harness.sessions import EXAMPLES, IN_C, TCP, UDP, Sessions, running


def name_of(example):
    return example.name


@pytest.mark.tier("ci")
def test_manual_prints_the_shipped_server():
    assert (EXAMPLES / UDP.name).read_text().endswith(UDP.source)


@pytest.mark.tier("ci")
def test_hot_standby_has_the_last_change_after_a_crash(tmp_path):
    need("aa")
    with running(tmp_path, Settings(quorum={"two_node": 1}), "aa", TCP) as sessions:
        sessions.longest_wait(Sessions.crash)


@pytest.mark.tier("all")
@pytest.mark.parametrize("example", [TCP, IN_C], ids=name_of)
def test_session_survives_a_crash_a_partition_a_deployment_and_a_restart_of_all_nodes(example, tmp_path):
    need("aaa")
    with running(tmp_path, Settings(), example=example) as sessions:
        for event in (Sessions.crash, Sessions.partition, Sessions.deploy):
            sessions.longest_wait(event)
        for event in (Sessions.shut_down_all, Sessions.lose_all):
            sessions.longest_wait(event)


@pytest.mark.tier("all")
def test_session_survives_a_new_run_line_with_a_raised_limit_on_keys(tmp_path):
    need("aaa")
    raised = UDP.source.replace('"sessions", ', '"sessions", ckpt.Attributes(max_sections=100_000), ')
    assert raised != UDP.source
    settings = Settings("knet", {"token": KNET_TOKEN, **encryption(tmp_path)})
    with running(tmp_path, settings, example=UDP._replace(source=raised)) as sessions:
        sessions.longest_wait(Sessions.apply_new_run_line)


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
