"""Tests of forwarding program output to the system log."""

import socket

import pytest

from aisexec_guard.kernel.system_log import BURST_LINES, LINE_MAX, LINGER_TIME, SystemLog

pytestmark = pytest.mark.tier("test")


class VirtualLoop:
    def __init__(self):
        self.now = 0.0
        self.timers = []

    def call_later(self, seconds, callback):
        self.timers.append((self.now + seconds, callback))

    def fire(self):
        ((self.now, callback),) = self.timers
        self.timers = []
        callback()


@pytest.fixture
def loop(monkeypatch):
    loop = VirtualLoop()
    monkeypatch.setattr("aisexec_guard.kernel.system_log.now", lambda: loop.now)
    return loop


@pytest.fixture
def log(tmp_path, loop):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
        daemon.bind(str(tmp_path / "log"))
        daemon.settimeout(0)
        yield daemon, SystemLog(loop, "web", str(tmp_path / "log"))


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


def test_excess_lines_are_dropped_and_counted(log, loop):
    daemon, program = log
    received = []
    for _ in range(BURST_LINES // 5):
        program.write(b"flood\n" * 10)
        received += read(daemon)
    assert received == ["<30>web: flood"] * BURST_LINES
    loop.now += 1
    program.write(b"calm\n" + b"x" * 3 * LINE_MAX)
    dropped = f"<30>web: ({BURST_LINES} lines dropped by the rate limit)"
    assert read(daemon) == [dropped, "<30>web: calm"]


def test_missing_log_socket_is_ignored(tmp_path, loop):
    program = SystemLog(loop, "web", str(tmp_path / "none"))
    program.write(b"one\n")
    program.close()
    assert not (tmp_path / "none").exists()
    assert program._socket.fileno() == -1


def read_all(daemon, loop):
    lines = read(daemon)
    while loop.timers:
        loop.fire()
        lines += read(daemon)
    return lines


@pytest.mark.parametrize("exits", [False, True])
@pytest.mark.parametrize("excess", [0, 7])
def test_burst_arrives_whole_and_its_excess_is_counted(log, loop, exits, excess):
    daemon, program = log
    program.write(b"".join(b"%d\n" % number for number in range(BURST_LINES + excess)))
    if exits:
        program.close()
    expected = [f"<30>web: {number}" for number in range(BURST_LINES)]
    counted = [f"<30>web: ({excess} lines dropped by the rate limit)"] if excess else []
    assert read_all(daemon, loop) == expected + counted
    assert (program._socket.fileno() == -1) == exits


def test_hung_syslog_gets_a_limited_queue_and_the_number_of_the_other_lines(log, loop):
    daemon, program = log
    for _ in range(5):
        program.write(b"line\n" * BURST_LINES)
        loop.now += 60
    assert program.unsent().count(b"\n") <= BURST_LINES + 1
    lines = read_all(daemon, loop)
    dropped = sum(int(line.partition("(")[2].split()[0]) for line in lines if "dropped" in line)
    assert lines.count("<30>web: line") + dropped == 5 * BURST_LINES


def test_hung_syslog_does_not_keep_the_socket_of_an_ended_program_open(log, loop):
    _, program = log
    program.write(b"line\n" * BURST_LINES)
    program.close()
    while loop.timers:
        loop.fire()
        assert loop.now < 2 * LINGER_TIME
    assert program._socket.fileno() == -1
