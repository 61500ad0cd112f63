"""The watchdog service: when the device is fed, and what stops the feeding."""

from __future__ import annotations

from math import inf

import pytest

from aisexec.icmap import Icmap, text, u32, u64
from aisexec.limits import WATCHED_RESOURCES_MAX
from aisexec.services.base.machine import NoMachine
from aisexec.services.corosync.watchdog.engine import DEVICE_KEY, SELF_FENCE_KEY, TIMEOUT_KEY, Condition, Wd
from tests.unit.services.support import StageContext

SAM = "resources.process.4711."


class Dog:
    identity = "Software Watchdog"

    def __init__(self) -> None:
        self.timeout = 60
        self.fed: list[float] = []
        self.trained = True
        self.keep_alive_failures = 0
        self.clock = StageContext()

    def set_timeout(self, seconds: int) -> bool:
        if self.trained:
            self.timeout = seconds
        return self.timeout == seconds

    def keep_alive(self) -> None:
        self.fed.append(self.clock.now)


class Computer(NoMachine):
    """A fake machine that uses the test's clock."""

    def __init__(self, context: StageContext) -> None:
        self.context = context
        self.dog = Dog()
        self.dog.clock = context
        self.opened: list[str] = []
        self.error: OSError | None = None
        self.ended: list[bool] = []

    def nanoseconds(self) -> int:
        return 1_000_000_000 + int(self.context.now * 1e9)

    def open_watchdog(self, path: str) -> Dog:
        self.opened.append(path)
        if self.error is not None:
            raise self.error
        return self.dog

    def end(self, *, power_off: bool) -> None:
        self.ended.append(power_off)


class Stage:
    """The watchdog service with a simulated clock."""

    def __init__(self, device: str | None = "/dev/watchdog", *, start: bool = True) -> None:
        self.context = StageContext()
        self.context.machine = self.computer = Computer(self.context)
        self.dog = self.computer.dog
        if device is not None:
            self.map.set(DEVICE_KEY, text(device))
        self.wd = Wd(self.context)
        if start:
            self.wd.start()

    @property
    def map(self) -> Icmap:
        return self.context.map

    def wait(self, seconds: float) -> None:
        self.context.pass_time(seconds)

    def register(self, recovery: str = "quit", period: int = 1000) -> None:
        """Register a process in cmap, as libsam does."""
        self.map.set(SAM + "recovery", text(recovery))
        self.map.set(SAM + "poll_period", u64(period))
        self.map.set(SAM + "last_updated", u64(0))
        self.map.set(SAM + "state", text("running"))

    def beat(self) -> None:
        self.map.set(SAM + "last_updated", u64(self.computer.nanoseconds()))

    def has_logged(self, words: str) -> bool:
        return any(words in line for line in self.context.lines)


@pytest.mark.parametrize("device", [None, "", "off"])
def test_without_a_device_nothing_is_opened_or_timed(device: str | None) -> None:
    stage = Stage(device)
    assert stage.computer.opened == []
    assert stage.context.alarms.next() == inf
    assert stage.map.get(TIMEOUT_KEY) == u32(6)


def test_the_device_is_not_touched_before_the_start() -> None:
    stage = Stage(start=False)
    assert stage.computer.opened == []
    stage.wd.start()
    assert stage.computer.opened == ["/dev/watchdog"]


def test_device_is_fed_twice_per_timeout() -> None:
    stage = Stage()
    assert stage.dog.timeout == 6
    stage.wait(30)
    assert stage.dog.fed == [float(n) for n in range(0, 31, 3)]


def test_shorter_timeout_applies_at_once_and_an_invalid_one_is_reverted() -> None:
    stage = Stage()
    stage.wait(1)
    stage.map.set(TIMEOUT_KEY, u32(2))
    assert stage.dog.timeout == 2
    stage.wait(3)
    assert stage.dog.fed == [0.0, 1.0, 2.0, 3.0, 4.0]
    for wrong in (u32(1), u32(121), text("5"), u64(5)):
        stage.map.set(TIMEOUT_KEY, wrong)
        assert stage.map.get(TIMEOUT_KEY) == u32(2)
    assert stage.has_logged("out of range (2..120)")


def test_device_with_a_fixed_timeout_is_fed_by_that() -> None:
    stage = Stage(start=False)
    stage.dog.trained = False
    stage.dog.timeout = 10
    stage.wd.start()
    assert stage.has_logged("Could not change the Watchdog timeout from 10 to 6 seconds")
    stage.wait(20)
    assert stage.dog.fed == [0.0, 5.0, 10.0, 15.0, 20.0]


def test_device_that_reports_no_timeout_is_fed_by_ours() -> None:
    stage = Stage(start=False)
    stage.dog.trained = False
    stage.dog.timeout = 0
    stage.wd.start()
    stage.wait(6)
    assert stage.dog.fed == [0.0, 3.0, 6.0]


@pytest.mark.parametrize("error", [FileNotFoundError(2, "No such file"), PermissionError(13, "Denied")])
def test_failure_to_open_the_device_is_logged(error: OSError) -> None:
    stage = Stage(start=False)
    stage.computer.error = error
    stage.wd.start()
    assert stage.has_logged("/dev/watchdog")
    assert stage.context.alarms.next() == inf


@pytest.mark.parametrize("recovery", ["quit", "watchdog"])
def test_missed_heartbeat_stops_the_feeding(recovery: str) -> None:
    stage = Stage()
    stage.register(recovery)
    for _ in range(20):
        stage.wait(0.9)
        stage.beat()
    assert not stage.has_logged("failed!")
    silent_since = stage.context.now
    stage.wait(20)
    assert stage.has_logged(f'{recovery} resource "4711" failed!')
    assert stage.has_logged("NOT tickling the watchdog!")
    assert stage.dog.fed[-1] <= silent_since + 3 + 2.5


@pytest.mark.parametrize(("recovery", "ended"), [("reboot", [False]), ("shutdown", [True]), ("restart", [])])
def test_other_recoveries(recovery: str, ended: list[bool]) -> None:
    stage = Stage(None)
    stage.register(recovery)
    stage.wait(1)
    stage.beat()
    stage.wait(30)
    assert stage.computer.ended == ended
    assert stage.has_logged(f'{recovery} resource "4711" failed!')


def test_stopped_or_deleted_process_is_not_a_failure() -> None:
    stage = Stage()
    stage.register()
    stage.beat()
    stage.map.set(SAM + "state", text("stopped"))
    stage.wait(60)
    stage.map.set(SAM + "state", text("running"))
    stage.beat()
    stage.wait(0.5)
    for key in list(stage.map.keys(SAM)):
        stage.map.delete(key)
    stage.wait(60)
    assert not stage.has_logged("failed!")
    assert stage.dog.fed[-1] > stage.context.now - 3.1


def test_resource_that_reports_failed_has_failed() -> None:
    stage = Stage()
    stage.register()
    stage.beat()
    stage.map.set(SAM + "state", text("failed"))
    stage.wait(7)
    assert stage.has_logged("NOT tickling")


def test_without_a_recovery_nothing_is_watched() -> None:
    stage = Stage()
    stage.map.set("resources.system.memory_used.state", text("failed"))
    stage.wait(100)
    assert not stage.has_logged("failed!")
    stage.map.set("resources.system.memory_used.recovery", text("watchdog"))
    stage.wait(10)
    assert stage.has_logged('watchdog resource "memory_used" failed!')


def test_resources_of_the_configuration_are_found_at_the_start() -> None:
    stage = Stage(start=False)
    stage.register()
    stage.wd.start()
    stage.beat()
    stage.wait(30)
    assert stage.has_logged("NOT tickling")


def test_resources_are_limited_and_invalid_keys_are_harmless() -> None:
    stage = Stage()
    for n in range(WATCHED_RESOURCES_MAX + 50):
        stage.map.set(f"resources.process.{n}.recovery", text("quit"))
        stage.map.set(f"resources.process.{n}.state", text("running"))
    assert stage.has_logged(f"limit of {WATCHED_RESOURCES_MAX} resources reached")
    stage.map.set("resources.process.1.poll_period", text("often"))
    stage.map.set("resources.process.1.last_updated", text("never"))
    stage.map.set("resources.process.2.state", u32(1))
    stage.map.set("resources.process.2.recovery", u64(1))
    stage.map.set("resources.process.state", text("x"))
    stage.map.set("resources.process.1.2.3.state", text("x"))
    stage.wait(30)
    assert stage.has_logged('quit resource "1" failed!')


def test_a_resource_whose_other_keys_would_be_too_long_is_not_watched() -> None:
    stage = Stage()
    key = f"resources.process.{'x' * 226}.state"
    stage.map.client_set(key, text("running"))
    assert stage.map.get(key) == text("running")
    assert stage.has_logged("is not watched: its other keys would be too long")


def self_fencing(objections: list[str], times: list[float]) -> Stage:
    stage = Stage(start=False)
    stage.map.set(SELF_FENCE_KEY, text("yes"))
    stage.wd.condition = Condition(lambda: "".join(objections), on_reset_time=times.append)
    stage.wd.start()
    return stage


def test_self_fencing_opens_and_feeds_the_device_only_without_an_objection() -> None:
    objections, times = ["the lease has expired"], list[float]()
    stage = self_fencing(objections, times)
    stage.wait(3)
    assert (stage.computer.opened, times) == ([], [])
    objections.clear()
    stage.wait(1)
    assert times[-1] == 12
    objections.append("a service cannot be stopped")
    fed = list(stage.dog.fed)
    stage.wait(3)
    assert stage.dog.fed == fed
    assert stage.has_logged("Self-fencing: a service cannot be stopped")
    objections.clear()
    stage.map.set(TIMEOUT_KEY, u32(60))
    stage.wait(1)
    assert len(stage.dog.fed) > len(fed)
    assert (stage.dog.timeout, times[-1]) == (6, 12)


def test_refused_keepalives_are_logged_and_end_the_promise_of_a_reset() -> None:
    times: list[float] = []
    stage = self_fencing([], times)
    stage.dog.keep_alive_failures += 1
    stage.wait(0.6)
    assert stage.has_logged("The watchdog refuses keepalives")
    assert times[-1] == 0
    stage.wait(0.5)
    assert times[-1] == 12
