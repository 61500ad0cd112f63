"""The loop around an executive that is a ring by itself, on a network that only keeps what it is told."""

from __future__ import annotations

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
from aisexec.totem.settings import Settings
from aisexec.turn import _turn
from aisexec_ipc.server.server import Server

ME = 1
SETTINGS = Settings(consensus=0.01, join=0.005)


class Network(Transport):
    """Has frames waiting; notes in `story` what is sent."""

    def __init__(self, story: list[str]) -> None:
        self.stats = NetStats()
        self.waiting: list[Received] = []
        self._story = story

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
        self._story.append(f"all {len(frames)}")

    def unicast(self, nodeid: int, frames: list[bytes]) -> None:
        assert nodeid == ME
        self._story.append("token")
        self.own_frames += [(frame, "me") for frame in frames]


class Broom(Garbage):
    """Notes when it is used."""

    def __init__(self, story: list[str]) -> None:
        super().__init__()
        self._story = story

    def token_passed(self) -> None:
        self._story.append("swept")


class Stage:
    """A driver whose ring is up."""

    def __init__(self) -> None:
        self.story: list[str] = []
        self.log: list[str] = []
        self.network = Network(self.story)
        self.driver = Driver(
            lambda buffers: Executive(SETTINGS, ME, 0, ExecutiveOptions(), buffers),
            self.network,
            cast(Any, self),
            lambda subsystem, priority, text: self.log.append(text),
            garbage=Broom(self.story),
        )

    def store(self, seq: int) -> None:
        self.story.append("stored")

    def until_ready(self) -> None:
        executive = self.driver._executive
        with gevent.Timeout(10):
            while not executive.ready:
                self.driver.runner.network_ready()
                gevent.sleep(0.001)


@pytest.fixture
def stage(monkeypatch: pytest.MonkeyPatch) -> Iterator[Stage]:
    monkeypatch.setattr(Server, "start", lambda self: None)
    made = Stage()
    made.driver.start()
    made.until_ready()
    yield made
    made.driver.shut_down("test over", leave=False)
    made.driver.finished.wait(10)


def test_the_ring_id_is_stored_before_the_token_that_makes_it_known(stage: Stage) -> None:
    sent = [word for word in stage.story if word != "swept"]
    assert "stored" in sent
    assert sent.index("stored") < sent.index("token")


def test_garbage_is_collected_when_the_token_is_gone(stage: Stage) -> None:
    stage.story.clear()
    stage.driver._executive.totem.wake()
    for _ in range(3):
        stage.driver.runner.network_ready()
    words = [word for word in stage.story if word in ("token", "swept")]
    assert words
    assert all(words[place - 1] == "token" for place, word in enumerate(words) if word == "swept")


def test_counters_have_keys_of_the_statistics_map(stage: Stage) -> None:
    stage.driver._executive.totem.stats.dropped["token of another ring"] += 2
    stage.network.stats.refused["invalid"] += 4
    counters = dict(stage.driver.counters())
    assert counters["stats.srp.dropped.token_of_another_ring"] == 2
    assert counters["stats.net.refused.invalid"] == 4
    assert counters["stats.ipcs.global.active"] == 0
    assert sum(n for key, n in counters.items() if key.startswith("stats.srp.token_hold_us_below_")) > 0
    assert sum(n for key, n in counters.items() if key.startswith("stats.loop.frames_per_receive_below_")) > 0
    assert not any(" " in key for key in counters)


def test_a_mistake_in_the_middle_of_messages_ends_the_node(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A watcher whose callback has failed is not called again: nobody would look at the network any more."""
    node = stage.driver
    reported: list[BaseException] = []
    hub = gevent.get_hub()
    monkeypatch.setattr(hub, "handle_error", lambda where, kind, error, trace: reported.append(error))
    monkeypatch.setattr(stage.network, "receive", lambda core=None, wait=False: 1 // 0)
    node.runner.timer_due()
    assert [type(error) for error in reported] == [ZeroDivisionError]
    assert node.exit_code == ExitCode.FATAL_ERROR
    assert any("Internal error" in text for text in stage.log)
    node.finished.wait(10)
    node.runner.timer_due()
    assert len(reported) == 1


def test_what_may_be_taken_back_does_not_wait_for_a_timer(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As a lock that was given back: who has said it is done, and others want to hear of it."""
    node = stage.driver
    totem = node._executive.totem
    turn = node.runner.turn
    quiet = Mock(wraps=turn, serve_clients=lambda: _turn.QUIET, run=lambda: _turn.QUIET, unfinished=False)
    monkeypatch.setattr(node.runner, "turn", quiet)
    assert node._executive.next_timer() > node.clock(), "nothing else is due"
    stage.network.own_frames.clear()
    assert totem.submit(b"nobody", [b"given back"], tentative=True)
    assert totem.packer.tentative
    node.runner.clients_call()
    assert not totem.packer.tentative
