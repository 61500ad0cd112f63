"""Asserts that the start checks raise no false alarm on a cluster that follows the manual."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from functools import partial
from pathlib import Path

from tests.drop_in.cluster import ClusterNode
from tests.drop_in.debian import DebianMachine
from tests.harness.node import Node
from tests.harness.wait import wait_until
from tests.vm.machine import Guest

ROUNDS = 3
COUNTER = "stats.amf.start_check_rounds"
FINDING = re.compile(r"Start checks of \S+: (?!the finding has ended).*")
TIMEOUT = 300.0
"""An emulated guest needs this long."""
POLL = 3.5
"""A round begins ten seconds after a reload, and each poll starts a Python program."""
GUEST_POLL = 15.0
"""More frequent polls would leave an emulated CPU no time for the checks, which have a low priority."""

Member = DebianMachine | Guest | ClusterNode | Node


def assert_stays_healthy(*members: Member, except_for: str = "") -> None:
    """Wait until the cluster is healthy, and assert that it is so after each of three rounds on all members.

    The members' logs must have no finding either, which covers the rounds during an earlier move or boot.
    A service may be degraded for a reason that has the words `except_for`.
    """
    for member in members:
        _wait_until_healthy(member, except_for)
    counts = [_rounds(member) for member in members]
    for _ in range(ROUNDS):
        _output(members[0], "corosync-cfgtool -R")  # Without a reload, the next round takes a minute.
        counts = [_wait_for_round(member, count) for member, count in zip(members, counts, strict=True)]
        assert _is_healthy(members[0], except_for), _output(members[0], "aisctl status")
    for member in members:
        findings = FINDING.findall(_log(member))
        if isinstance(member, Guest):
            # While its services start, an emulated CPU has no time left for a process of low priority.
            findings = [line for line in findings if "no result: timed out" not in line]
        assert not findings, f"{member} has logged {findings}"


def _wait_until_healthy(member: Member, except_for: str) -> None:
    evidence = partial(_output, member, "aisctl status")
    wait_until(lambda: _is_healthy(member, except_for), TIMEOUT, evidence, _poll(member))


def _poll(member: Member) -> float:
    return GUEST_POLL if isinstance(member, Guest) else POLL


def _is_healthy(member: Member, except_for: str) -> bool:
    status = json.loads(_output(member, "aisctl status --json") or "{}")
    services = status.get("services", ())
    reasons = [service["reason"] for service in services if service["state"] != "healthy"]
    if except_for and reasons:
        return status["state"] == "degraded" and all(except_for in reason for reason in reasons)
    return bool(services) and not reasons and status["state"] == "healthy"


def _wait_for_round(member: Member, count: int) -> int:
    """Wait until a member has finished more rounds than `count`, and return their number."""
    more = wait_until(lambda: _rounds(member) - count, TIMEOUT, f"{member} finishes a round", _poll(member))
    assert more > 0, f"the daemon of {member} has restarted"
    return count + more


def _rounds(member: Member) -> int:
    return int(_output(member, f"corosync-cmapctl -m stats -g {COUNTER}").rpartition("=")[2])


def _log(member: Member) -> str:
    if isinstance(member, Node):
        return member.log.text(0)
    if isinstance(member, ClusterNode):
        return member.machine.path("var/log/corosync/executive").read_text(errors="replace")
    return member.log() if isinstance(member, Guest) else member.run("journalctl --no-pager -u corosync")


def _output(member: Member, line: str) -> str:
    """Return the standard output of one of aisexec's commands, whatever its exit status is."""
    if isinstance(member, DebianMachine | Guest):
        return member.call(f"{line} 2>/dev/null", TIMEOUT)[1]
    if isinstance(member, ClusterNode):
        return member.machine.shell(f"{line} 2>/dev/null || true")
    program, *arguments = line.split()
    process = member.popen([Path(sys.executable).with_name(program), *arguments], stderr=subprocess.DEVNULL)
    return process.communicate(timeout=TIMEOUT)[0]
