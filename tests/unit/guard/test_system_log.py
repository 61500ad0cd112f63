"""Tests of forwarding program output to the system log."""

import socket

import pytest

from aisexec_guard.kernel.system_log import BURST_LINES, LINE_MAX, SystemLog

pytestmark = pytest.mark.tier("test")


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


def test_output_is_logged_line_by_line(log):
    daemon, program = log
    program.write(b"one\ntw")
    program.write(b"o\n\nthr")
    program.close()
    assert read(daemon) == ["<30>web: one", "<30>web: two", "<30>web: thr"]


def test_excess_lines_are_dropped_and_counted(log, monkeypatch):
    daemon, program = log
    moment = program._refilled_at
    monkeypatch.setattr("aisexec_guard.kernel.system_log.now", lambda: moment)
    received = []
    for _ in range(BURST_LINES // 5):
        program.write(b"flood\n" * 10)
        received += read(daemon)
    assert received == ["<30>web: flood"] * BURST_LINES
    moment += 1
    program.write(b"calm\n" + b"x" * 3 * LINE_MAX)
    dropped = f"<30>web: ({BURST_LINES} lines dropped by the rate limit)"
    assert read(daemon) == [dropped, "<30>web: calm"]


def test_missing_log_socket_is_ignored(tmp_path):
    program = SystemLog("web", str(tmp_path / "none"))
    program.write(b"one\n")
    program.close()
    assert not (tmp_path / "none").exists()
    assert program._socket.fileno() == -1
