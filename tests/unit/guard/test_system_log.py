"""What programs print, as the system log gets it."""

import socket

import pytest

from aisexec_guard.system_log import LINE_MAX, LINES_AT_ONCE, SystemLog


@pytest.fixture
def log(tmp_path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
        daemon.bind(str(tmp_path / "log"))
        daemon.settimeout(0)
        yield daemon, SystemLog("web", str(tmp_path / "log"))


def read(daemon):
    lines = []
    try:
        while True:
            lines.append(daemon.recv(10_000).decode())
    except BlockingIOError:
        return lines


def test_lines(log):
    daemon, program = log
    program.write(b"one\ntw")
    program.write(b"o\n\nthr")
    program.close()
    assert read(daemon) == ["<30>web: one", "<30>web: two", "<30>web: thr"]


def test_a_flood_is_cut_and_counted(log, monkeypatch):
    daemon, program = log
    moment = program._at
    monkeypatch.setattr("aisexec_guard.system_log.now", lambda: moment)
    heard = []
    for _ in range(LINES_AT_ONCE // 5):
        program.write(b"flood\n" * 10)
        heard += read(daemon)
    assert heard == ["<30>web: flood"] * LINES_AT_ONCE
    moment += 1
    program.write(b"calm\n" + b"x" * 3 * LINE_MAX)
    assert read(daemon) == [f"<30>web: ({LINES_AT_ONCE} lines left out)", "<30>web: calm"]


def test_without_a_log_nothing_happens(tmp_path):
    program = SystemLog("web", str(tmp_path / "none"))
    program.write(b"one\n")
    program.close()
