"""Deployments under a TCP client. The client itself checks that each request is counted exactly once."""

from __future__ import annotations

import socket

import pytest

from tests.conftest import need
from tests.harness.deployment import Deployment
from tests.harness.inside import inside

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(400)]


@pytest.mark.parametrize("nodes", [2, 3])
def test_broken_code_leaves_the_old_program_serving(tmp_path, nodes):
    need("a" * nodes)
    with Deployment.running(tmp_path, nodes) as site:
        home = site.answers()[-1].node
        for release, is_moved in (("crashes-at-its-start", False), ("crashes-at-a-request", True)):
            status, output, answers = site.deploy(release)
            assert status == 1, output
            assert f"has stopped, and counter is active on {home}" in output
            assert ("Moving counter from" in output) == is_moved, output
            assert {(answer.node, answer.release) for answer in answers} == {(home, "first")}

        status, output, answers = site.deploy("second")
        assert (status, answers[-1].release) == (0, "second"), output
        for node in [*sorted({f"node{n}" for n in site.cluster.nodes} - {answers[-1].node, home}), home]:
            status, output, answers = site.service("move", node)
            assert (status, answers[-1].node, answers[-1].release) == (0, node, "second"), output


def test_idle_client_sees_the_close_in_a_planned_move(tmp_path):
    need("aaa")
    with Deployment.running(tmp_path, 3) as site:
        target, bystander = (n for n in site.cluster.nodes if f"node{n}" != site.answers()[-1].node)
        with inside(site.cluster[bystander]):
            idle = socket.create_connection((site.address, 7000), 10)
        with idle:
            assert site.service("move", f"node{target}").status == 0
            assert idle.recv(1) == b""
