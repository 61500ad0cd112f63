"""aisexec-pgcheck with a fake REST API. tests/drop_in has the tests with PostgreSQL and Patroni."""

import json
import shutil
import socket
import ssl
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from aisexec_guard import repeating
from aisexec_tools.postgresql import candidate, check, standby
from aisexec_tools.postgresql.api import RESPONSE_BYTES_MAX


class Clock:
    now = 0.0

    def time(self):
        return self.now

    monotonic = time

    def sleep(self, seconds):
        self.now += seconds


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = Clock()
    for module in (check, candidate, repeating):
        monkeypatch.setattr(module, "time", clock)
    return clock


@contextmanager
def api(response, wrap=lambda connection: connection):
    """Serve a response, or a function's response for the path."""

    def serve():
        with suppress(OSError):
            while accepted := listener.accept()[0]:
                with suppress(OSError), accepted, wrap(accepted) as connection:
                    request = connection.recv(4096).split()
                    connection.sendall(response(request[1].decode()) if callable(response) else response)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            listener.shutdown(socket.SHUT_RDWR)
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
        pytest.param("leader", bytes(RESPONSE_BYTES_MAX + 1), "too long", id="long"),
        ("standby data", reply(200)[:-1], "not Patroni's"),
    ],
)
def test_verdict(words, response, problem, capsys, monkeypatch):
    monkeypatch.setattr(standby, "examine", lambda *_: standby.Server(""))
    with api(response) as url:
        assert check.main([*words.split(), url]) == bool(problem)
    assert problem in capsys.readouterr().out


@pytest.mark.parametrize(
    ("member", "config", "lag", "problem"),
    [
        ({}, {}, 1 << 20, ""),
        ({}, {}, (1 << 20) + 1, "maximum_lag_on_failover"),
        ({}, {"maximum_lag_on_failover": 1 << 60}, 60 << 20, ""),
        ({}, {"maximum_lag_on_failover": "1GB"}, 60 << 20, "maximum_lag_on_failover"),
        ({"sync_standby": False, "quorum_standby": True}, {}, 0, ""),
        ({"sync_standby": False}, {}, 0, "not recorded"),
        ({"pause": True}, {}, 0, "patronictl resume"),
        ({"state": "starting"}, {}, 0, "starting"),
        ({"watchdog_failed": True}, {}, 0, "watchdog"),
        ({"tags": {"nofailover": True}}, {}, 0, "tags"),
        ({"tags": {"failover_priority": 0}}, {}, 0, "tags"),
        ({"tags": {"failover_priority": "-1", "nofailover": None}}, {}, 0, "tags"),
        ({"tags": {"failover_priority": 0, "nofailover": False}}, {}, 0, ""),
        ({"timeline": 2}, {}, 0, ""),
        ({"timeline": 2}, {"check_timeline": True}, 0, "timeline"),
        ({"timeline": None}, {"check_timeline": "on"}, 0, "timeline"),
        ({"timeline": 3}, {"check_timeline": True}, 0, ""),
        ({"dcs_last_seen": -7}, {"loop_wait": 5}, 0, ""),
        ({"dcs_last_seen": -11}, {"loop_wait": 5}, 0, "aisexec-gateway"),
        ({"dcs_last_seen": -20, "cluster_unlocked": True}, None, 0, "aisexec-gateway"),
        ({"cluster_unlocked": True}, None, 0, "no leader"),
        ({"xlog": 1}, {}, 0, "not Patroni's"),
    ],
)
def test_standby_follows_patronis_rules(member, config, lag, problem, capsys, monkeypatch):
    monkeypatch.setattr(standby, "examine", lambda *_: standby.Server("", primary_position=900 + lag))
    positions = {"received_location": 900, "replayed_location": 1}
    responses = {
        "/primary": reply(503, **{"state": "running", "sync_standby": True, "xlog": positions} | member),
        "/config": reply(200)[:-2] + json.dumps(config).encode(),
        "/history": reply(200)[:-2] + b"[[1, 10], [2, 20]]",
    }
    with api(responses.get) as url:
        assert check.main(["standby", "data", url]) == bool(problem)
    assert problem in capsys.readouterr().out


@pytest.mark.parametrize(
    ("is_full", "is_synchronous", "problem"),
    [(True, True, ""), (True, False, "not recorded"), (False, True, "cannot ask")],
)
def test_patronis_word_counts_for_a_full_primary(is_full, is_synchronous, problem, capsys, monkeypatch):
    server = standby.Server("cannot ask the primary", is_primary_full=is_full)
    monkeypatch.setattr(standby, "examine", lambda *_: server)
    positions = {"received_location": 900, "replayed_location": 1}
    with api(reply(503, state="running", sync_standby=is_synchronous, xlog=positions)) as url:
        assert check.main(["standby", "data", url]) == bool(problem)
    assert problem in capsys.readouterr().out


@pytest.mark.parametrize("response", [reply(200, role="primary"), reply(503, role="primary"), b""])
def test_standby_fails_on_a_primary_that_is_not_the_leader(response, capsys, monkeypatch):
    monkeypatch.setattr(standby, "examine", lambda *_: standby.Server("", is_primary=True))
    fails = b"200" not in response
    with api(response) as url:
        assert check.main(["standby", "data", url]) == fails
    assert ("is a primary" in capsys.readouterr().out) == fails


@pytest.mark.parametrize("word", ["alive", "leader"])
@pytest.mark.parametrize(("duration", "results"), [(2, [0, 0]), (5.9, [1, 0]), (60, [1, 1])])
def test_503_fails_twice_only_if_it_outlasts_a_loop(word, duration, results, clock):
    member = {"role": "primary", "state": "running", "cluster_unlocked": True}
    with api(lambda path: reply(503 if clock.now < duration else 200, **member)) as url:
        assert [check.main([word, url]) for _ in results] == results
    assert clock.now <= 6


@pytest.mark.parametrize(("next_loop", "results"), [(2, [0, 0]), (5.9, [1, 0]), (60, [1, 1])])
def test_standby_blames_the_store_twice_only_if_the_silence_outlasts_a_loop(
    next_loop, results, clock, monkeypatch
):
    """The wall clock has just stepped forward by a minute."""
    monkeypatch.setattr(standby, "examine", lambda *_: standby.Server(""))
    positions = {"received_location": 0, "replayed_location": 0}
    member = {"state": "running", "sync_standby": True, "xlog": positions}

    def respond(path):
        return reply(503, dcs_last_seen=-60 if clock.now < next_loop else next_loop, **member)

    with api(respond) as url:
        assert [check.main(["standby", "data", url]) for _ in results] == results


@pytest.mark.parametrize(
    ("failure", "statuses", "result", "seconds"),
    [
        ("another cause", (503, 503), 1, 0),
        ("", (200, 200), 0, 5),
        ("", (200, 503), 1, 2),
        ("", (503, 503), 1, 0),
        ("status 1: Patroni is not the leader", (503, 503), 1, 5),
        ("status 1: Patroni is not the leader", (503, 200), 0, 2),
        ("status 1: Patroni is not the leader", (200, 200), 0, 0),
    ],
)
def test_check_repeats_itself_until_it_has_news(failure, statuses, result, seconds, clock, monkeypatch):
    for name, value in {"FAILURE": failure, "EVERY": "0.5", "TIMEOUT": "10.0"}.items():
        monkeypatch.setenv(f"AISEXEC_CHECK_{name}", value)
    with api(lambda path: reply(statuses[clock.now >= 2], role="primary")) as url:
        assert check.main(["leader", url]) == result
    assert clock.now == seconds


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("words", ["leader", "standby data"])
def test_silence_fails_a_node_check_before_its_long_timeout(scheme, words, monkeypatch, capsys):
    monkeypatch.setattr("aisexec_tools.postgresql.api.RESPONSE_TIMEOUT", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert check.main([*words.split(), f"{scheme}://127.0.0.1:{silent.getsockname()[1]}"]) == 1
    assert "timed out" in capsys.readouterr().out


def test_standby_starts_no_psql_on_the_leader(monkeypatch):
    monkeypatch.delattr(standby, "examine")
    with api(reply(200, role="primary", state="running")) as url:
        assert check.main(["standby", "data", url]) == 0


def test_primary_that_knows_another_leader_fails_at_once(clock):
    with api(reply(503, role="primary", state="running")) as url:
        assert check.main(["leader", url]) == 1
    assert clock.now == 0


@pytest.mark.tier("test")
@pytest.mark.skipif(not shutil.which("openssl"), reason="needs the package openssl")
def test_either_scheme_reaches_an_api_with_or_without_tls(tmp_path):
    words = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=alpha -keyout key -out certificate"
    subprocess.run(words.split(), cwd=tmp_path, check=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "certificate", tmp_path / "key")
    for wrap in (lambda plain: plain, lambda plain: context.wrap_socket(plain, server_side=True)):
        with api(reply(200, role="primary"), wrap) as url:
            assert check.main(["leader", url]) == 0
            assert check.main(["leader", url.replace("http", "https")]) == 0


def test_patroni_that_waits_for_its_store_is_alive_and_the_gateway_is_named(capsys, tmp_path):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        checks = ["alive"], ["leader"], ["standby", str(tmp_path / "missing")]
        assert [check.main([*words, url]) for words in checks] == [0, 1, 1]
    assert capsys.readouterr().out.count("aisexec-gateway") == 2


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
    root = str(Path(check.__file__).parents[2])
    script = f"""import sys; sys.path.append({root!r})
from aisexec_tools.postgresql.check import main
main(sys.argv[1:]); print(*sys.modules)"""
    with api(reply(200, role="primary")) as url:
        command = [sys.executable, "-IS", "-c", script, "leader", url]
        loaded = subprocess.check_output(command, text=True).split()
    assert not {"re", "enum", "typing"} & {*loaded}
