"""Tests the driver with a single-node executive and a fake network."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, cast
from unittest.mock import Mock

import gevent
import pytest

from aisexec.exit_codes import ExitCode
from aisexec.loop.driver import Driver
from aisexec.loop.garbage import Garbage
from aisexec.net.base import LinkChange, NetStats, Received, Transport
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.base.service import Service
from aisexec.services.fencing.engine import FenceMonitor
from aisexec.services.history.engine import History
from aisexec.totem.settings import Settings
from aisexec.turn import _turn
from aisexec_ipc.server.server import Server

ME = 1
SETTINGS = Settings(consensus=0.01, join=0.005)


class Network(Transport):
    """A transport that returns prepared frames and records what is sent in `events`."""

    def __init__(self, events: list[str]) -> None:
        self.stats = NetStats()
        self.waiting: list[Received] = []
        self._events = events

    def start(self, on_ready: Any) -> None:
        pass

    def close(self) -> None:
        pass

    def check(self) -> LinkChange:
        return LinkChange.NONE

    def reconfigure(self, settings: object) -> list[str]:
        return []

    def receive(self, until_token: bool = False, wait: bool = False) -> list[Received]:
        taken, self.waiting = self.waiting, []
        return taken + self.take_own()

    def broadcast(self, frames: list[bytes]) -> None:
        self._events.append(f"all {len(frames)}")

    def unicast(self, nodeid: int, frames: list[bytes]) -> None:
        assert nodeid == ME
        self._events.append("token")
        self.own_frames += [(frame, "me") for frame in frames]


class RecordingGarbage(Garbage):
    """A garbage collector that only records when it is called."""

    def __init__(self, events: list[str]) -> None:
        super().__init__()
        self._events = events

    def token_passed(self) -> None:
        self._events.append("swept")


class Setup:
    """A driver with an operational single-node ring. Its clock stops once the node is ready."""

    def __init__(self) -> None:
        self.now = time.monotonic()
        self.events: list[str] = []
        self.log: list[str] = []
        self.network = Network(self.events)
        self.driver = Driver(
            lambda buffers: Executive(SETTINGS, ME, 0, ExecutiveOptions(), buffers),
            self.network,
            cast(Any, self),
            lambda subsystem, priority, text: self.log.append(text),
            garbage=RecordingGarbage(self.events),
            clock=lambda: self.now,
        )

    def store(self, seq: int) -> None:
        self.events.append("stored")

    def until_ready(self) -> None:
        executive = self.driver._executive
        with gevent.Timeout(10):
            while not executive.ready:
                self.now += 0.001
                self.driver.runner.network_ready()
                gevent.sleep(0.001)


@pytest.fixture
def env(monkeypatch: pytest.MonkeyPatch) -> Iterator[Setup]:
    monkeypatch.setattr(Server, "start", lambda self: None)
    made = Setup()
    made.driver.start()
    made.until_ready()
    yield made
    made.driver.shut_down("test over", leave=False)
    made.driver.finished.wait(10)


def test_stored_state_is_read_once_before_the_network_and_all_timers_start(monkeypatch, request) -> None:
    """A large journal takes longer than the watchdog's timeout, and than the wait for the other nodes."""
    steps = []
    for kind in (Service, FenceMonitor, History):
        monkeypatch.setattr(kind, "restore", lambda self: steps.append(("restore", self.id)))
    monkeypatch.setattr(Network, "start", lambda self, on_ready: steps.append("network"))
    services = request.getfixturevalue("env").driver._executive.services
    assert steps == [*(("restore", number) for number in services), "network"]


def test_ring_id_is_stored_before_the_commit_token_is_sent(env: Setup) -> None:
    sent = [word for word in env.events if word != "swept"]
    assert "stored" in sent
    assert sent.index("stored") < sent.index("token")


def test_garbage_is_collected_after_the_token_has_left(env: Setup) -> None:
    env.events.clear()
    env.driver._executive.totem.wake()
    for _ in range(3):
        env.driver.runner.network_ready()
    words = [word for word in env.events if word in ("token", "swept")]
    assert words
    assert all(words[place - 1] == "token" for place, word in enumerate(words) if word == "swept")


def test_counters_have_keys_of_the_statistics_map(env: Setup) -> None:
    env.driver._executive.totem.stats.dropped["token of another ring"] += 2
    env.network.stats.refused["invalid"] += 4
    counters = dict(env.driver.counters())
    assert counters["stats.srp.dropped.token_of_another_ring"] == 2
    assert counters["stats.net.refused.invalid"] == 4
    assert counters["stats.ipcs.global.active"] == 0
    assert sum(n for key, n in counters.items() if key.startswith("stats.srp.token_hold_us_below_")) > 0
    assert sum(n for key, n in counters.items() if key.startswith("stats.loop.frames_per_receive_below_")) > 0
    assert not any(" " in key for key in counters)


def test_internal_error_shuts_the_node_down(
    env: Setup, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The loop does not call a failed watcher again, so the node would stop reading the network."""
    node = env.driver
    reported: list[BaseException] = []
    hub = gevent.get_hub()
    monkeypatch.setattr(hub, "handle_error", lambda where, kind, error, trace: reported.append(error))
    monkeypatch.setattr(env.network, "receive", lambda core=None, wait=False: 1 // 0)
    node.runner.timer_due()
    assert [type(error) for error in reported] == [ZeroDivisionError]
    assert node.exit_code == ExitCode.FATAL_ERROR
    assert any("Internal error" in text for text in env.log)
    node.finished.wait(10)
    node.runner.timer_due()
    assert len(reported) == 1


def test_node_shuts_down_even_if_its_error_cannot_be_reported(
    env: Setup, monkeypatch: pytest.MonkeyPatch
) -> None:
    def report(*_: object) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(gevent.get_hub(), "handle_error", report)
    with pytest.raises(RuntimeError):
        env.driver.failed(MemoryError())
    assert env.driver.finished.wait(10)
    assert env.driver.exit_code == ExitCode.FATAL_ERROR


def test_tentative_message_is_sent_without_waiting_for_a_timer(
    env: Setup, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An example is a released lock, of which other nodes must learn even if the client is now idle."""
    node = env.driver
    totem = node._executive.totem
    turn = node.runner.turn
    quiet = Mock(wraps=turn, serve_clients=lambda: _turn.QUIET, run=lambda: _turn.QUIET, unfinished=False)
    monkeypatch.setattr(node.runner, "turn", quiet)
    assert node._executive.next_timer() > node.clock(), "nothing else is due"
    env.network.own_frames.clear()
    assert totem.submit(b"nobody", [b"given back"], tentative=True)
    assert totem.packer.tentative
    node.runner.on_client_activity()
    assert not totem.packer.tentative
