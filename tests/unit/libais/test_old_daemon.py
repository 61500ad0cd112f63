"""The library refuses a daemon that is too old at once, and says what to do."""

import contextlib

import pytest

import libais
from aisexec_ipc import client
from aisexec_tools.aisctl.main import main
from libais import amf_admin
from libais.errors import VersionError
from tests.unit.libais.scripted_executive import TIMEOUT, ScriptedExecutive


@pytest.fixture
def daemon(monkeypatch):
    """A daemon with the handshake of release 1.10.0, and of corosync. It answers one connection."""
    executive = ScriptedExecutive()
    executive.mark = 0
    open_socket = client._open_socket
    monkeypatch.setattr(client, "_open_socket", lambda service: open_socket(executive.service))
    with executive.serving(executive.answer):
        yield executive
    executive.close()


@pytest.mark.parametrize("connect", [libais.connect, amf_admin.Handle])
def test_program_is_refused_without_a_retry(daemon, connect):
    with pytest.raises(VersionError, match=r"older than aisexec 2\.1\.0\. Upgrade it"):
        connect()


@pytest.mark.parametrize("command", ["status", "status --wait", "service show web", "queue list"])
def test_command_is_refused_with_the_next_step(daemon, capsys, command):
    assert main(command.split()) == 69
    assert capsys.readouterr().err.count(client.TOO_OLD) == 1


@pytest.mark.parametrize("service", client.COROSYNC_SERVICES)
def test_services_of_corosync_stay_usable(daemon, service):
    with contextlib.closing(client.connect(service, timeout=TIMEOUT)) as connection:
        assert not connection.keeps_backlog
