"""The C library connects to the node of the pytest fixture."""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest

from aisexec_ipc.addresses import DIRECTORY_VARIABLE, FORCE_FILE
from aisexec_tools.testing.fixtures import aisexec_node  # noqa: F401
from libais import CsError
from tests.harness.programs import compiled

TIMEOUT = 60.0
SERVICES = 8
NO_DAEMON = [CsError.TRY_AGAIN] * (SERVICES - 1) + [CsError.LIBRARY]
"""CPG, which is the last, returns what corosync's library does."""

pytestmark = [pytest.mark.tier("ci"), pytest.mark.usefixtures("aisexec_node")]


def numbers(*command):
    return [int(word) for word in subprocess.check_output(command, timeout=TIMEOUT).split()]


def test_only_the_daemon_in_the_directory_is_reached(monkeypatch, tmp_path_factory):
    program, empty = compiled("socket_directory"), tmp_path_factory.mktemp("e")
    assert numbers(program)[1:] == [CsError.OK] * SERVICES
    assert numbers(program, empty) == [CsError.TIMEOUT], "a handle stays with its daemon"
    monkeypatch.setenv(DIRECTORY_VARIABLE, str(empty))
    assert numbers(program)[1:] == NO_DAEMON
    monkeypatch.setenv(DIRECTORY_VARIABLE, str(empty / ("x" * 200)))
    assert numbers(program)[1:] == [CsError.LIBRARY] * SERVICES


@pytest.mark.needs("namespaces", "other users")
@pytest.mark.skipif(os.path.exists(FORCE_FILE), reason=f"needs a machine without {FORCE_FILE}")
def test_setgid_program_ignores_the_directory(tmp_path):
    program = shutil.copy(compiled("socket_directory"), tmp_path)
    isolated = "unshare", "--net", program  # no daemon has its abstract sockets there
    assert numbers(*isolated) == [0] + [CsError.OK] * SERVICES
    os.chown(program, 0, os.getgid() + 1)
    os.chmod(program, 0o2710)
    is_secure, *results = numbers(*isolated)
    if not is_secure:
        pytest.skip("needs a temporary directory in which the setgid bit takes effect")
    assert results == NO_DAEMON
