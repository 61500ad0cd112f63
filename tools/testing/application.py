"""A pytest plugin for an application that connects at import or on first use.

To use it, put `addopts = -p aisexec_tools.testing.application` in pytest's configuration. It starts one node
before pytest imports the application, and empties that node for each test with the fixture `aisexec_node`.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Final

import pytest

from aisexec_ipc.addresses import DIRECTORY_VARIABLE
from aisexec_tools.testing.nodes import TIMEOUT, Node, dev_node, start_empty
from libais.connection.replacing import open_sessions, replacing_node
from libais.connection.session import all_sessions

pytest_plugins = ["aisexec_tools.testing.fixtures"]

TOO_LATE: Final = (
    f"the application has connected to another daemon before the plugin {__name__} was loaded: "
    f"add `-p {__name__}` to addopts in pytest's configuration"
)

_NODE: Final = pytest.StashKey[Node]()


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """Start the node. Unlike `pytest_configure`, this hook runs before pytest imports a conftest.py."""
    if any(session.has_chosen_daemon for session in open_sessions()):
        raise pytest.UsageError(TOO_LATE)
    config = pluginmanager.get_plugin("pytestconfig")
    assert isinstance(config, pytest.Config)
    cleanup = ExitStack()
    config.add_cleanup(cleanup.close)
    node = config.stash[_NODE] = cleanup.enter_context(dev_node())
    cleanup.callback(_disconnect, node)
    # This is never undone, because the application's exit handlers must not reach the machine's daemon.
    os.environ[DIRECTORY_VARIABLE] = str(node.directory)


@pytest.fixture(autouse=True)
def _aisexec_application(request: pytest.FixtureRequest) -> None:
    """Empty the node for a test that uses `aisexec_node`, before its other fixtures can write to it."""
    for session in all_sessions():
        session.choose_daemon()  # a lazy connection would otherwise stay with a test's `aisexec_cluster`
    if "aisexec_node" in request.fixturenames:
        request.getfixturevalue("_aisexec_application_node")


@pytest.fixture
def _aisexec_application_node(pytestconfig: pytest.Config) -> Iterator[Node]:
    """Provide the application's node in an empty state. `aisexec_node` returns this one."""
    node = pytestconfig.stash[_NODE]
    _replace(node)
    yield node
    node._kill_programs()
    if not node.is_running:  # tests without the fixture and fixtures of a wider scope need a daemon
        _replace(node)


def _disconnect(node: Node) -> None:
    """Close the application's connections, which would report losses and wait for the node's return."""
    for session in open_sessions():
        if session.directory == str(node.directory):
            session.close()


def _replace(node: Node) -> None:
    # pytest leaves a failure here for debuggers. Its frames would keep that test's connections in use.
    for name in "last_exc", "last_value", "last_traceback":
        vars(sys).pop(name, None)
    node.close()
    with replacing_node(str(node.directory), TIMEOUT):
        start_empty(node)
