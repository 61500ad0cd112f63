"""aisexec-pgcheck with a fake REST API. tests/drop_in has the tests with PostgreSQL and Patroni."""

import json
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress

import pytest

from aisexec_tools.postgresql import check, standby


@contextmanager
def api(response):
    def serve():
        with suppress(OSError), listener.accept()[0] as connection:
            connection.recv(1024)
            connection.sendall(response)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(30)
        thread = threading.Thread(target=serve)
        thread.start()
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        thread.join()


def reply(status, **member):
    return f"HTTP/1.0 {status} X\r\n\r\n{json.dumps(member)}".encode()


@pytest.mark.parametrize(
    ("words", "response", "problem"),
    [
        ("alive", reply(200), ""),
        ("alive", b"", ""),
        ("alive", reply(503), "hangs"),
        ("leader", reply(200, role="primary"), ""),
        ("leader", reply(200, role="replica"), "not promoted"),
        ("leader", reply(503, role="primary"), "not the leader"),
        ("leader", b"\xff" * 20, "not HTTP"),
        pytest.param("leader", bytes(check.RESPONSE_BYTES_MAX + 1), "too long", id="long"),
        ("standby data", reply(200, role="primary"), ""),
        ("standby data", reply(200, sync_standby=True), ""),
        ("standby data", reply(200, quorum_standby=True), ""),
        ("standby data", reply(200, role="replica"), "not recorded"),
        ("standby data", reply(200, sync_standby=True, pause=True), "patronictl resume"),
        ("standby data", reply(200, sync_standby=True, tags={"nofailover": True}), "tags"),
        ("standby data", reply(200, sync_standby=True, tags={"failover_priority": 0}), "tags"),
        ("standby data", reply(200)[:-1], "not Patroni's"),
    ],
)
def test_verdict(words, response, problem, capsys, monkeypatch):
    monkeypatch.setattr(standby, "standby", lambda directory: "")
    with api(response) as url:
        assert check.main([*words.split(), url]) == bool(problem)
    assert problem in capsys.readouterr().out


def test_patroni_that_waits_for_its_store_is_alive_and_does_not_lead(capsys):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        assert [check.main([word, url]) for word in ("alive", "leader")] == [0, 1]
    assert capsys.readouterr().out == f"cannot ask Patroni at {url}: Connection refused\n"


@pytest.mark.parametrize("words", ["", "alive", "alive 8008", "leader http://127.0.0.1:99999", "standby"])
def test_invalid_arguments(words, capsys):
    assert check.main(words.split()) == 2
    assert "usage:" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "setting", "expected"),
    [
        ("beta", "", False),
        ("beta", "beta2", False),
        ("beta", "*", True),
        ("beta", "ANY 1 (gamma, Beta)", True),
        ("1", "FIRST 1 (gamma)", False),
        ("db-2", '2 ("db-1","db-2")', True),
    ],
)
def test_synchronous_standby_names(name, setting, expected):
    assert standby.is_listed(name, setting) is expected


def test_frequent_checks_import_no_slow_module():
    script = f"import sys; exec(open({check.__file__!r}).read()); print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-IS", "-c", script], text=True).split()
    assert not {"re", "enum", "typing"} & {*loaded}
