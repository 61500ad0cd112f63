"""Tests of when the flight recording is dumped and what is logged about it."""

from __future__ import annotations

import os
import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import gevent
import pytest

from aisexec.config.model import Destinations, Logging
from aisexec.diagnostics import blackbox
from aisexec.diagnostics.blackbox import DUMP_KEY, STATE_KEY, Blackbox
from aisexec.diagnostics.log import Logger
from aisexec.diagnostics.recorder import FlightRecorder
from aisexec.icmap import Icmap, text
from aisexec_ipc.blackbox import read_recording, ring_path

ROOT = Path(__file__).parents[3]


class Setup:
    """A blackbox with a logger that writes to a file."""

    def __init__(self, directory: Path, **changes: object) -> None:
        self.state_dir = directory / "state"
        self.state_dir.mkdir()
        self.log = directory / "log"
        config = Logging(Destinations(False, False, True, str(self.log)))
        config = replace(config, blackbox_size=16384, **changes)  # type: ignore[arg-type]
        self.logger = Logger(config)
        self.box = Blackbox(config, self.logger)
        self.box.open(str(self.state_dir))

    def log_text(self) -> str:
        return self.log.read_text()

    def dumps(self) -> list[Path]:
        return sorted(self.state_dir.glob("fdata-*"))


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 10
    while not condition():
        assert time.monotonic() < end
        gevent.sleep(0.005)


@pytest.fixture
def env(tmp_path: Path) -> Iterator[Setup]:
    made = Setup(tmp_path)
    yield made
    made.box.close()


@pytest.fixture(autouse=True)
def _hub() -> Iterator[None]:
    hub = gevent.get_hub()
    yield
    vars(hub).pop("print_exception", None)


def test_key_change_triggers_dump_and_keeps_value(env: Setup) -> None:
    states: list[int] = []
    keys = Icmap()
    for key in (DUMP_KEY, STATE_KEY):
        keys.set(key, text("no"))
    env.box.watch(keys, lambda: states.append(1))
    keys.set(STATE_KEY, text("1"))
    assert (len(states), env.dumps()) == (1, [])
    env.logger.log("TOTEM", 8, "quiet words")
    keys.set(DUMP_KEY, text("1"))
    keys.set(DUMP_KEY, text("1"))
    assert keys.text(DUMP_KEY) == "1"
    until(lambda: "Flight data is in" in env.log_text())
    assert len(env.dumps()) == 1
    assert env.log_text().count("Flight data is in") == 1
    assert "quiet words" in [r.text for r in read_recording(env.dumps()[0].read_bytes()).records]


def test_requests_are_rate_limited(
    env: Setup, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blackbox, "REQUEST_INTERVAL", 0.2)
    monkeypatch.setattr(blackbox, "time", SimpleNamespace(monotonic=lambda: 0.0))  # all requests come at once
    states: list[int] = []
    keys = Icmap()
    env.box.watch(keys, lambda: states.append(1))
    for number in range(500):
        keys.set(STATE_KEY, text(str(number)))
    assert len(states) == blackbox.REQUEST_BURST
    until(lambda: len(states) > blackbox.REQUEST_BURST)
    assert len(states) == blackbox.REQUEST_BURST + 1


def test_slow_disk_does_not_block_loop(env: Setup, monkeypatch: pytest.MonkeyPatch) -> None:
    release = threading.Event()
    dump, dumps = FlightRecorder.dump, list[int]()

    def slowly(recorder: FlightRecorder) -> str:
        dumps.append(1)
        assert release.wait(10)
        return dump(recorder)

    monkeypatch.setattr(FlightRecorder, "dump", slowly)
    keys = Icmap()
    env.box.watch(keys, lambda: None)
    for number in range(4):
        keys.set(DUMP_KEY, text(str(number)))
    until(lambda: dumps)
    assert len(dumps) == 1
    release.set()
    until(lambda: env.log_text().count("Flight data is in") == 2)
    assert len(dumps) == 2  # one dump covers all requests made during the first


def test_loop_exception_is_logged_with_traceback_and_dumped(env: Setup) -> None:
    def broken() -> None:
        raise ZeroDivisionError("nobody expects this")

    loop = gevent.get_hub().loop
    for _ in range(5):
        loop.run_callback(broken)
        gevent.sleep(0)
    log_text = env.log_text()
    assert log_text.count("Internal error ZeroDivisionError at") == 1  # repeats are suppressed for a minute
    assert "test_blackbox.py" in log_text
    assert "raise ZeroDivisionError" in log_text
    assert len(env.dumps()) == 1


def test_only_unexpected_exit_dumps(env: Setup) -> None:
    class Declared(Exception):
        exit_code = 8

    with pytest.raises(Declared), env.box:
        raise Declared
    assert env.dumps() == []
    assert not os.path.exists(ring_path(str(env.state_dir)))
    env.box.open(str(env.state_dir))
    with pytest.raises(KeyError), env.box:
        raise KeyError("unexpected")
    assert "Internal error KeyError" in env.log_text()
    assert len(env.dumps()) == 1
    assert not os.path.exists(ring_path(str(env.state_dir)))


def test_disabled_blackbox_is_logged(tmp_path: Path) -> None:
    env = Setup(tmp_path, blackbox=False)
    env.box.dump()
    assert "There is no flight recording: logging.blackbox is off" in env.log_text()
    assert not os.path.exists(ring_path(str(env.state_dir)))


def test_unwritable_state_directory_is_logged(env: Setup) -> None:
    env.state_dir.rmdir()
    env.box.dump()
    assert "Can't store blackbox file: No such file or directory" in env.log_text()


@pytest.mark.tier("ci")
def test_blackbox_command_works_without_executive(tmp_path: Path) -> None:
    script = """
        import sys
        from aisexec_tools.corosync import blackbox
        from aisexec_tools.corosync import console
        from libais import cmap
        from libais.errors import LibraryError
        def nobody(*args, **kwargs):
            raise LibraryError("cmap_initialize")
        cmap.Handle = nobody
        blackbox._configured_state_dir = lambda: sys.argv[1]
        sys.exit(blackbox.main(sys.argv[2:]))
        """

    def run(*options: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-c", textwrap.dedent(script), str(tmp_path / "state"), *options]
        return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60)

    env = Setup(tmp_path)
    env.logger.log("CPG", 6, "before the end")
    found = run()
    assert found.returncode == 0
    assert " info    [CPG   ] before the end\n" in found.stdout
    assert "The daemon is not responding. Showing the recording of its last run" in found.stderr
    env.box.close()
    nothing = run()
    assert (nothing.returncode, nothing.stdout) == (1, "")
    assert "there is no recording of an earlier run" in nothing.stderr
    wrong = run("--file", str(env.log))
    assert (wrong.returncode, wrong.stdout) == (1, "")
    assert "is not a flight recording: " in wrong.stderr
    assert run("--fil").returncode == 1
