"""The versions, timeouts and warning in docs/operating/patroni.md agree with the code and with each other."""

import re

import pytest

from aisexec.config.store_pause import FENCE_TIME, longest_pause
from aisexec_tools.aisctl.init import TIMING
from tests.failover.outlets import BOARD_OFF, BOARD_QUERY
from tests.harness.pages import ROOT, blocks
from tests.unit.config.support import configure, derived, nodelist

FILE = ROOT / "docs/operating/patroni.md"
PAGE = FILE.read_text()
RETRY_SPARE = 3
"""Patroni sleeps between its attempts, and makes none in the last second of `retry_timeout`."""


def block(words):
    return next(one.text for one in blocks([FILE]) if words in one.text)


def number(pattern):
    return int(re.search(pattern, PAGE)[1])


def load_setup(directory, count):
    names = enumerate(("alpha", "beta", "gamma")[:count], start=1)
    text = nodelist(*(f"nodeid:{n} name:{name} ring0_addr:192.0.2.{n}" for n, name in names))
    text += f"quorum {{\nprovider: corosync_votequorum\ntwo_node: {int(count == 2)}\n}}\n"
    text += block("fence_levels:" if count == 2 else "fence_required:")
    text += block("kv {").partition("rights")[0]  # This machine need not have those users.
    timing = "".join(f"{key}: {value}\n" for key, value in TIMING.items())
    return configure(directory, f"cluster_name: shop\n{timing}", text)


@pytest.mark.parametrize("count", [2, 3])
def test_timeouts_follow_the_rule_and_outlast_the_pause_and_a_hang(tmp_path, count):
    loaded = load_setup(tmp_path, count)
    pause = longest_pause(loaded.values, derived(loaded)).of_leader
    fencing = 0
    setting = r": (\d+)"
    if count == 2:
        outlet = number(r"outlet then needs up to (\d+) s")
        fencing = number(r" timeout: (\d+)s") + outlet
        pause += outlet - FENCE_TIME  # the estimate already has the board's timeout
        setting = r":.*two fence levels: (\d+)"
    retry_timeout = number(f"retry_timeout{setting}")
    ttl = number(f"ttl{setting}")
    loop_wait = number(r"loop_wait: (\d+)")
    assert retry_timeout == max(number(r"to (\d+) s plus") + fencing, number(r"at least to (\d+)"))
    assert ttl == 2 * retry_timeout + loop_wait
    assert retry_timeout >= pause + RETRY_SPARE
    assert number(r"notices that within\s(\d+) s") + number(r"stop = (\d+)s") < ttl - loop_wait
    assert not fencing or f"`retry_timeout` {retry_timeout} and `ttl` {ttl}." in PAGE


def test_timeout_of_the_board_leaves_it_time_to_answer():
    assert number(r" timeout: (\d+)s") > BOARD_OFF + BOARD_QUERY


@pytest.mark.parametrize("has_services", [False, True])
def test_expected_warning_ends_with_the_services(tmp_path, has_services):
    (warning,) = re.findall(r"the warning\s`(.*?)` is expected", PAGE)
    if has_services:
        (tmp_path / "amf.conf").write_text("service db {\nrun = /bin/true\nnodes = alpha beta\n}\n")
    loaded = load_setup(tmp_path, 3)
    derived(loaded)
    assert any(warning in str(problem) for problem in loaded.problems.found) is not has_services
