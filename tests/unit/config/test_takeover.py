"""`aisexec -t` names the quorum settings that restrict a takeover."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec.config.explain import store_report, takeover_report
from aisexec.config.load import Loaded
from aisexec.main import main
from tests.unit.config.support import FENCE, cluster, configure, derived, messages, nodelist, quorum

NEEDS_PROOF = "every takeover from a lost node needs fencing or 'aisctl node confirm-off'"
STORE = "kv {\nleader_key: /leader\n}\n"


def report(loaded: Loaded) -> str:
    return takeover_report(loaded, derived(loaded))


@pytest.mark.parametrize(
    ("nodes", "settings", "cause"),
    [
        (2, "two_node: 1", "two_node"),
        (3, "two_node: 1", "two_node"),
        (3, "last_man_standing: 1", "last_man_standing"),
        (4, "last_man_standing: 1\nauto_tie_breaker: 1", "last_man_standing"),
        (3, "allow_downscale: 1", "allow_downscale"),
        (3, "last_man_standing: 1\nallow_downscale: 1", "last_man_standing and allow_downscale"),
        (2, "device {\nmodel: net\nvotes: 1\nmaster_wins: 1\n}", "master_wins"),
        (3, "expected_votes: 2", "expected_votes below the nodelist's 3 votes"),
    ],
)
def test_settings_that_need_proof_are_named(tmp_path: Path, nodes: int, settings: str, cause: str) -> None:
    assert report(cluster(tmp_path, nodes, settings)) == f"With {cause}, {NEEDS_PROOF}\n"


@pytest.mark.parametrize(
    ("nodes", "settings"),
    [
        (1, "last_man_standing: 1"),
        (3, ""),
        (3, "expected_votes: 5"),
        (3, "expected_votes: 2\nexpected_votes_tracking: 1"),
        (2, "device {\nmodel: net\nvotes: 1\n}"),
    ],
)
def test_other_settings_get_no_line(tmp_path: Path, nodes: int, settings: str) -> None:
    assert report(cluster(tmp_path, nodes, settings)) == ""


def test_cluster_without_a_nodelist_is_named(tmp_path: Path) -> None:
    totem = "secauth: off\nbindnetaddr: 192.0.2.0\nmcastaddr: 239.255.7.7"
    loaded = configure(tmp_path, totem, quorum("expected_votes: 3"))
    assert report(loaded) == f"Without a nodelist, {NEEDS_PROOF}\n"


def test_two_node_takeover_counts_only_with_two_nodes(tmp_path: Path) -> None:
    option = "lck {\ntwo_node_takeover: yes\n}\n"
    assert "two_node_takeover frees its locks by time" in report(cluster(tmp_path, 2, "two_node: 1", option))
    assert "two_node_takeover" not in report(cluster(tmp_path, 3, "two_node: 1", option))


@pytest.mark.parametrize(("choice", "winner"), [("lowest", 1), ("highest", 4), ("9 3 1", 3)])
def test_tie_breaker_is_named(tmp_path: Path, choice: str, winner: int) -> None:
    loaded = cluster(tmp_path, 4, f"auto_tie_breaker: 1\nauto_tie_breaker_node: {choice}")
    assert report(loaded).startswith(f"With auto_tie_breaker, node {winner} wins an even split")


@pytest.mark.parametrize(("nodes", "settings"), [(3, "wait_for_all: 1"), (4, "auto_tie_breaker_node: 9")])
def test_tie_breaker_that_decides_nothing_is_reported(tmp_path: Path, nodes: int, settings: str) -> None:
    assert "need more than half" in report(cluster(tmp_path, nodes, f"auto_tie_breaker: 1\n{settings}"))


@pytest.mark.parametrize("settings", ["last_man_standing: 1", "allow_downscale: 1", "auto_tie_breaker: 1"])
def test_valid_settings_give_no_warning(tmp_path: Path, settings: str) -> None:
    assert messages(cluster(tmp_path, 4, settings)) == []


def test_store_pauses_until_the_fence(tmp_path: Path) -> None:
    loaded = cluster(tmp_path, 3, "last_man_standing: 1", STORE)
    assert store_report(loaded, derived(loaded)).endswith("an operator steps in; use fencing\n")
    loaded = cluster(tmp_path, 3, "last_man_standing: 1", STORE + FENCE)
    assert "(token + consensus + an assumed 5 s for the fence device" in store_report(loaded, derived(loaded))


@pytest.mark.parametrize(("levels", "seconds"), [("a + b + c", 17.6), ("a, b + c", 47.6), ("a, b, c", 77.6)])
def test_pause_includes_the_timeouts_of_earlier_levels(tmp_path: Path, levels: str, seconds: float) -> None:
    devices = "".join(f"fence_device {{\nname: {name}\nagent: /bin/off\ntimeout: 30s\n}}\n" for name in "abc")
    loaded = cluster(tmp_path, 2, "two_node: 1", f"{STORE}amf {{\nfence_levels: {levels}\n{devices}}}\n")
    line = store_report(loaded, derived(loaded))
    assert f"up to {seconds} s" in line
    assert ("earlier fence levels" in line) == ("," in levels)


def test_dead_device_that_tries_a_reset_first_times_out_twice(tmp_path: Path) -> None:
    devices = "fence_device {\nname: a\nagent: fence_gce action=reboot\ntimeout: 30s\n}\n"
    devices += "fence_device {\nname: b\nagent: /bin/off\n}\n"
    loaded = cluster(tmp_path, 2, "two_node: 1", f"{STORE}amf {{\nfence_levels: a, b\n{devices}}}\n")
    assert "+ 60 s for the timeouts" in store_report(loaded, derived(loaded))


def test_command_prints_the_line(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    nodes = nodelist("nodeid:1 name:alpha ring0_addr:127.0.0.1", "nodeid:2 name:beta ring0_addr:127.0.0.2")
    system = f"system {{\nstate_dir: {tmp_path}\n}}\n"
    loaded = configure(tmp_path, rest=f"{nodes}{quorum('auto_tie_breaker: 1')}{system}")
    assert main(["-t", "-c", loaded.path]) == 0
    assert "With auto_tie_breaker, alpha wins an even split" in capsys.readouterr().out
