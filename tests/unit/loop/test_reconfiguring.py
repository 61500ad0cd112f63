"""Tests that configuration reads run in a thread, one at a time, and that cmap changes are rate-limited."""

from __future__ import annotations

import threading
import time
from typing import cast

import gevent

from aisexec.config.types.options import ConfigResult
from aisexec.icmap import Icmap, text
from aisexec.loop.reconfiguring import TOTEM_KEYS_MAX, Reconfiguring
from aisexec.node.effects import ReadConfiguration, Reconfigured, TotemKeysChanged
from aisexec.node.executive import Executive
from aisexec.totem.settings import Settings

TIMEOUT = 10.0


class Slow:
    """A configuration whose read() blocks until it is released."""

    def __init__(self) -> None:
        self.release = threading.Event()
        self.readings = 0
        self.at_once = 0
        self.key_changes = 0
        self.fails = False

    def read(self) -> ConfigResult:
        self.readings += 1
        self.at_once += 1
        self.release.wait(TIMEOUT)
        time.sleep(0.01)
        assert self.at_once == 1
        self.at_once -= 1
        if self.fails:
            raise RuntimeError("an internal error")
        return ConfigResult(("nothing to read",), None)

    def take_effect(self, world: object) -> list[str]:
        raise AssertionError

    def totem_keys_changed(self, map: Icmap) -> Settings | None:
        self.key_changes += 1
        return None

    def logging_keys_changed(self, map: Icmap) -> None:
        raise AssertionError


class FakeExecutive:
    """The part of an executive that Reconfiguring uses."""

    def __init__(self) -> None:
        self.map = Icmap()
        self.read: list[tuple[int, ConfigResult]] = []

    def configuration_read(self, serial: int, result: ConfigResult, now: float) -> None:
        self.read.append((serial, result))


def test_reads_run_one_at_a_time_without_blocking_the_loop() -> None:
    executive, slow, turns = FakeExecutive(), Slow(), []
    reconfiguring = Reconfiguring(cast(Executive, executive), slow, lambda: turns.append(1))
    for serial in (1, 2, 3):
        reconfiguring.carry_out(ReadConfiguration(serial))
    with gevent.Timeout(TIMEOUT):
        while not slow.readings:
            gevent.sleep(0.005)
    assert executive.read == []
    slow.release.set()
    with gevent.Timeout(TIMEOUT):
        while len(executive.read) < 3:
            gevent.sleep(0.005)
    assert [serial for serial, _ in executive.read] == [1, 2, 3]
    assert len(turns) == 3


def test_exception_during_a_read_becomes_a_reload_error() -> None:
    executive, slow = FakeExecutive(), Slow()
    slow.fails = True
    slow.release.set()
    reconfiguring = Reconfiguring(cast(Executive, executive), slow, lambda: None)
    reconfiguring.carry_out(ReadConfiguration(1))
    with gevent.Timeout(TIMEOUT):
        while not executive.read:
            gevent.sleep(0.005)
    assert "an internal error" in executive.read[0][1].errors[0]


def test_no_result_is_delivered_after_stop() -> None:
    executive, slow = FakeExecutive(), Slow()
    reconfiguring = Reconfiguring(cast(Executive, executive), slow, lambda: None)
    reconfiguring.carry_out(ReadConfiguration(1))
    reconfiguring.stop()
    slow.release.set()
    with gevent.Timeout(TIMEOUT):
        while reconfiguring._readings:
            gevent.sleep(0.005)
    assert executive.read == []


def test_repeated_totem_key_changes_are_rate_limited() -> None:
    executive, slow = FakeExecutive(), Slow()
    reconfiguring = Reconfiguring(cast(Executive, executive), slow, lambda: None)
    for _ in range(1000):
        reconfiguring.carry_out(TotemKeysChanged())
    assert slow.key_changes == TOTEM_KEYS_MAX
    with gevent.Timeout(TIMEOUT):
        while slow.key_changes == TOTEM_KEYS_MAX:
            gevent.sleep(0.05)
    assert slow.key_changes == TOTEM_KEYS_MAX + 1


def test_reload_failures_are_stored_in_cmap() -> None:
    executive, slow = FakeExecutive(), Slow()
    slow.take_effect = lambda world: [f"no {world}"]  # type: ignore[method-assign]
    Reconfiguring(cast(Executive, executive), slow, lambda: None).carry_out(Reconfigured("link"))
    assert executive.map.get("config.reload_error_message") == text("no link")
