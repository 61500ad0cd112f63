"""A pytest plugin. To use it, put `pytest_plugins = ["aisexec_tools.testing.fixtures"]` in conftest.py."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from aisexec_ipc.addresses import DIRECTORY_VARIABLE
from aisexec_tools.testing.nodes import Cluster, Node, dev_node, why_no_cluster


@pytest.fixture
def aisexec_node(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Node]:
    """Provide an empty one-node cluster, to which the test and its child processes connect."""
    with ExitStack() as cleanup:
        if "_aisexec_application" in request.fixturenames:  # the plugin `application` is loaded
            node: Node = request.getfixturevalue("_aisexec_application_node")
        else:
            node = cleanup.enter_context(dev_node())
        monkeypatch.setenv(DIRECTORY_VARIABLE, str(node.directory))
        yield node
        _print_log(node)


@pytest.fixture
def aisexec_cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """Provide a new three-node cluster, in namespaces or else on loopback. The test connects to node 1."""
    if reason := why_no_cluster():
        pytest.skip(reason)
    with Cluster() as cluster:
        monkeypatch.setenv(DIRECTORY_VARIABLE, str(cluster[1].directory))
        yield cluster
        for node in cluster:
            _print_log(node)


def _print_log(node: Node) -> None:
    """Print a daemon's log, which pytest shows if the test has failed."""
    print(f"--- log of node {node.nodeid}\n{node.log()}")
