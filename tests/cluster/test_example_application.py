"""The example application does every job and has one leader at a time, despite crashes and a partition."""

from __future__ import annotations

import http.client
import json
import re
import sys
from pathlib import Path

import pytest

import libais
from aisexec_tools.testing import Cluster, Node, dev_node, why_no_cluster
from tests.harness.node import ROOT
from tests.harness.pages import blocks
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

PROGRAM = ROOT / "libais/examples/webapp.py"
TIMEOUT = 60.0
POLL = 0.1

UNHANDLED = re.compile(r"(?<!has failed\n)(?<!\n\n)Traceback")
"""Any traceback but that of a failed job, which `aserve` logs with its causes."""


class Copy:
    """One process of the application."""

    def __init__(self, node: Node, output: Path) -> None:
        self.node = node
        self._output = output
        with output.open("w") as file:
            self.process = node.popen([sys.executable, PROGRAM, "0"], stderr=file)

    def log(self) -> str:
        return self._output.read_text()

    @property
    def port(self) -> int:
        return int(wait_until(lambda: re.findall(r"serving on .*:(\d+)\n", self.log()), TIMEOUT, self.log)[0])

    def request(self, method: str, path: str, body: str = "") -> tuple[int, object]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT)
        try:
            connection.request(method, path, body)
            response = connection.getresponse()
            return response.status, json.load(response)
        finally:
            connection.close()

    def insist(self, method: str, path: str, body: str = "") -> object:
        """Repeat a request until it succeeds, and return the value of its response."""
        answers: list[tuple[int, object]] = []

        def succeeds() -> bool:
            answers.append(self.request(method, path, body))
            return answers[-1][0] < 300

        wait_until(succeeds, TIMEOUT, lambda: f"{method} {path}: {answers[-1]}\n{self.log()[-3000:]}", POLL)
        return answers[-1][1]

    def passes(self) -> list[tuple[float, int]]:
        """Return the time and the fencing token of each action as the leader."""
        found = re.findall(r"expiring results at (\S+) with token (\d+)\n", self.log())
        return [(float(when), int(token)) for when, token in found]


def leader_of(copies: list[Copy], after: int = 0) -> tuple[Copy, int]:
    """Wait until one of the copies has led with a token above `after`, and return it and its token."""

    def tokens() -> dict[int, Copy]:
        return {token: copy for copy in copies for _, token in copy.passes() if token > after}

    found = wait_until(tokens, TIMEOUT, lambda: "\n".join(copy.log()[-2000:] for copy in copies))
    return found[max(found)], max(found)


# An isolated daemon that gets no CPU time for a second would tell its leader too late.
@pytest.mark.tier("all")
@pytest.mark.alone
@pytest.mark.timeout(400)
def test_every_job_is_done_and_leaders_never_overlap(tmp_path: Path) -> None:
    if reason := why_no_cluster():
        pytest.skip(reason)
    with Cluster() as cluster:
        running = [Copy(node, tmp_path / f"copy{node.nodeid}") for node in cluster]
        everyone = list(running)
        expected: dict[object, int] = {}
        running[0].insist("PUT", "/settings/expiry_interval", "0.1")
        running[0].insist("PUT", "/settings/work_seconds", "0.3")

        def submit(copy: Copy) -> object:
            key = copy.insist("POST", "/jobs", f"{len(expected)} 1000")
            expected[key] = len(expected) + 1000
            return key

        def occupy(copy: Copy) -> None:
            """Submit jobs until the copy starts one, so that the next fault interrupts it."""
            before = copy.log().count("started job")

            def has_started() -> bool:
                submit(copy)
                return copy.log().count("started job") > before

            wait_until(has_started, TIMEOUT, copy.log, POLL)

        def replace(old: Copy) -> None:
            running.remove(old)
            running.append(Copy(old.node, tmp_path / f"copy{len(everyone) + 1}"))
            everyone.append(running[-1])

        leader, token = leader_of(running)
        occupy(leader)
        leader.process.kill()
        replace(leader)

        leader, token = leader_of(running, token)
        occupy(leader)
        leader.node.kill()
        survivor = next(copy for copy in running if copy is not leader)
        submit(survivor)
        leader_of(running, token)
        leader.node.start()
        cluster.settle()
        replace(leader)

        leader, token = leader_of(running, token)
        occupy(leader)
        cluster.isolate(leader.node.nodeid)
        majority = [copy for copy in running if copy is not leader]
        status, text = leader.request("POST", "/jobs", "1 2")
        assert status == 503
        assert "no quorum" in str(text)
        submit(majority[0])
        leader_of(majority, token)
        cluster.heal()
        submit(leader)

        assert {key: leader.insist("GET", f"/jobs/{key}") for key in expected} == expected
        assert [copy.process.poll() for copy in running] == [None] * 3
        tokens = [token for _, token in sorted(one for copy in everyone for one in copy.passes())]
        assert tokens == sorted(tokens), "a leader acted after its successor had begun"
        assert len(set(tokens)) >= 4
        assert not [copy.log() for copy in everyone if UNHANDLED.search(copy.log())]


@pytest.mark.tier("all")
@pytest.mark.timeout(400)
def test_a_fatal_job_blocks_no_other_and_a_slow_job_runs_once(tmp_path: Path) -> None:
    if reason := why_no_cluster():
        pytest.skip(reason)
    with Cluster() as cluster:
        running = [Copy(node, tmp_path / f"copy{node.nodeid}") for node in cluster]
        everyone = list(running)
        first, second, third = cluster
        fatal: list[object] = []
        expected: dict[object, int] = {}

        def starts(key: object) -> int:
            return sum(copy.log().count(f"started job {key}") for copy in everyone)

        def restart_victims() -> None:
            """Kill and restart each copy that has started the fatal job, as if that job had crashed it."""
            for place, copy in enumerate(running):
                if any(f"started job {key}" in copy.log() for key in fatal):
                    copy.process.kill()
                    running[place] = Copy(copy.node, tmp_path / f"copy{len(everyone) + 1}")
                    everyone.append(running[place])

        def submit_some() -> None:
            for _ in range(5):
                key = running[0].insist("POST", "/jobs", f"{len(expected)} 1000")
                expected[key] = len(expected) + 1000

        def await_results() -> None:
            def are_done() -> bool:
                restart_victims()
                return {key: running[0].request("GET", f"/jobs/{key}")[1] for key in expected} == expected

            wait_until(are_done, 2 * TIMEOUT, lambda: "\n".join(copy.log()[-2000:] for copy in running), POLL)

        running[0].insist("PUT", "/settings/work_seconds", "35")
        slow = running[0].insist("POST", "/jobs", "35")
        wait_until(lambda: starts(slow), TIMEOUT, "the slow job starts")
        running[0].insist("PUT", "/settings/work_seconds", "1")
        fatal.append(running[0].insist("POST", "/jobs", "0"))
        submit_some()
        await_results()
        assert starts(fatal[0]) >= 2
        expected[slow] = 35
        await_results()
        assert starts(slow) == 1

        submit_some()
        cluster.isolate(third.nodeid)
        await_results()
        cluster.heal()

        submit_some()
        second.restart()
        await_results()

        submit_some()
        for node in (first, second, third):
            node.stop()
        for node in cluster:
            node.start(wait=False)
        cluster.settle()
        await_results()

        with first.selected(), libais.connect() as connection:
            dead = connection.queue("webapp.jobs.dead")
            wait_until(lambda: restart_victims() or dead.counts().waiting, TIMEOUT, "a dead letter", POLL)
            assert dead.get(TIMEOUT).data == f"{fatal[0]} 0".encode()
        assert [copy.process.poll() for copy in running] == [None] * 3
        assert not [copy.log() for copy in everyone if UNHANDLED.search(copy.log())]


@pytest.mark.tier("all")
@pytest.mark.timeout(300)
def test_the_tutorial_on_a_development_node(tmp_path: Path) -> None:
    with dev_node() as node:
        first, second = (Copy(node, tmp_path / name) for name in ("first", "second"))
        key = first.insist("POST", "/jobs", "1 2 3")
        assert second.insist("GET", f"/jobs/{key}") == 6
        leader, _ = leader_of([first, second])
        assert first.insist("GET", "/status") == {"leader": f"http://127.0.0.1:{leader.port}", "nodes": 1}
        assert first.request("PUT", "/settings/work_seconds", "nan")[0] == 400
        assert first.request("GET", "/jobs/nonsense")[0] == 400

        # The job is slow, so its worker is killed before it can finish.
        first.insist("PUT", "/settings/work_seconds", "50")
        key = first.insist("POST", "/jobs", "4 5")
        started = f"started job {key}, delivery "
        copies = first, second
        holders = wait_until(lambda: [one for one in copies if started in one.log()], TIMEOUT, started)
        other = first if holders[0] is second else second
        other.insist("PUT", "/settings/expiry_interval", "0.1")
        other.insist("PUT", "/settings/work_seconds", "0.001")
        holders[0].process.kill()
        assert other.insist("GET", f"/jobs/{key}") == 9
        assert f"{started}2" in other.log()

        node.restart()
        assert other.insist("GET", f"/jobs/{key}") == 9
        bad = other.insist("POST", "/jobs", "one two")
        with node.selected(), libais.connect() as cluster:
            assert cluster.queue("webapp.jobs.dead").get(TIMEOUT).data == f"{bad} one two".encode()

        other.insist("PUT", "/settings/keep_seconds", "0.001")
        wait_until(lambda: other.request("GET", f"/jobs/{key}")[0] == 404, TIMEOUT, other.log, POLL)


def test_the_tutorial_quotes_the_program() -> None:
    def lines(text: str) -> str:
        return "\n".join(line.strip() for line in text.strip().splitlines())

    quoted = [one for one in blocks([ROOT / "docs/programming/application.md"]) if one.language == "py"]
    assert quoted
    assert not [str(one) for one in quoted if lines(one.text) not in lines(PROGRAM.read_text())]
