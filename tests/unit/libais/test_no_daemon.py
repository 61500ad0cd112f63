"""A program that finds no daemon learns early why it waits, and how to get one."""

import errno

import pytest

import libais
from aisexec_ipc import client
from aisexec_ipc.addresses import DIRECTORY_VARIABLE
from aisexec_ipc.connection import IpcError
from libais._common import handle
from libais.connection import session

pytestmark = pytest.mark.tier("test")


@pytest.fixture(autouse=True)
def no_daemon(monkeypatch):
    def refuse(service, **_):
        raise IpcError(errno.ECONNREFUSED, client._connect_text(service, OSError(errno.ECONNREFUSED, "")))

    monkeypatch.delenv(DIRECTORY_VARIABLE, raising=False)
    monkeypatch.setattr(handle, "connect", refuse)


def test_wait_is_explained_once_and_its_error_names_the_development_node(monkeypatch, caplog):
    monkeypatch.setattr(session, "QUIET_WAIT", 0.0)
    with pytest.raises(ConnectionError, match="timed out after 1 s") as caught:
        libais.connect(timeout=1.0)
    (warning,) = caplog.messages
    for text in (warning, str(caught.value)):
        assert "`aisexec --dev`" in text
        assert DIRECTORY_VARIABLE in text


def test_short_wait_is_not_logged(caplog):
    with pytest.raises(ConnectionError):
        libais.connect(timeout=0.15)
    assert caplog.messages == []
