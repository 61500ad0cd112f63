"""How the daemon handles the guard's reports about file systems: busy, not unmounted, and gone."""

from __future__ import annotations

import pytest

from aisexec.icmap import text
from aisexec.services.base.programs import Busy, Ended, Mounted, Resumed, Stopped
from aisexec.services.failover.amf.drivers.serial_actions import SerialActions
from aisexec.services.failover.amf.engine import Amf
from aisexec_guard.protocol import UNKNOWN_STATUS
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import FENCE
from tests.harness.shared.sim.event_history import commands

__all__ = ["commands"]

DB = "service db {\nmount = /dev/sdb /srv\nrun = /bin/db\n}\n"
USERS = "/srv is used by bash (process 7)"
GONE = "is no longer mounted"


class Script:
    """Holds back alpha's unmounts, so that a test can answer them, and records its mounts."""

    def __init__(self, monkeypatch, keys=(), conf=DB):
        self.mounts: list[int] = []
        self.unmounts: list[int] = []
        self.holds_back = True
        self.cluster = cluster = Failover(conf, keys=keys)
        self.alpha = alpha = cluster.node("alpha")

        def mount(actions, number, *rest):
            if actions._programs._programs is alpha.machine.programs:
                self.mounts.append(number)
            actions._programs.mount(number, *rest)

        def unmount(actions, number, *rest):
            self.unmounts.append(number)
            self.release = lambda: actions._programs.unmount(number, *rest)
            if not self.holds_back:
                self.release()

        monkeypatch.setattr(SerialActions, "mount", mount, raising=False)
        monkeypatch.setattr(SerialActions, "unmount", unmount, raising=False)
        assert cluster.start().wait(lambda: cluster.health().services[0].active == ("alpha",), 30)
        cluster.pass_time(1)

    def report(self, event, seconds=1.0):
        self.alpha.program_event(event, self.alpha.incarnation)
        self.cluster.pass_time(seconds)

    def move(self):
        assert self.cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
        assert self.cluster.wait(lambda: self.unmounts, 5)

    def lose_mount(self):
        self.report(Ended(self.mounts[-1], UNKNOWN_STATUS, GONE))

    def shown(self):
        """Return what another node's status and `why` say about the service."""
        (service,) = self.cluster.health("gamma").services
        return service.reason, " ".join(self.cluster.why("db", "gamma"))


@pytest.mark.parametrize("cause", [Script.move, Script.lose_mount])
def test_busy_mount_is_awaited_and_its_users_are_named(monkeypatch, cause):
    script = Script(monkeypatch, FENCE)
    cause(script)
    for users in ("/srv is used by tar (process 6)", USERS):
        script.report(Busy(script.unmounts[0], users), 10)
        assert [f"mount is still busy: {users}" in one for one in script.shown()] == [True, True]
    assert (len(script.unmounts), script.cluster.running("db"), script.alpha.powered) == (1, [], True)
    script.release()
    assert script.cluster.runs("db", "beta" if cause is Script.move else "alpha")
    script.cluster.pass_time(2)
    assert "busy" not in " ".join(script.shown())
    assert script.cluster.health().services[0].state is Health.HEALTHY


@pytest.mark.parametrize(("setting", "is_fenced"), [("yes", True), ("no", False)])
def test_failed_unmount_is_fenced_unless_fencing_is_off(monkeypatch, setting, is_fenced):
    script = Script(monkeypatch, {**FENCE, "amf.fence_failed_stop": text(setting)})
    script.move()
    script.report(Mounted(script.unmounts[0], USERS))
    assert script.cluster.runs("db", "beta", within=10) is is_fenced
    assert script.alpha.powered is not is_fenced
    assert is_fenced or f"mount cannot be stopped: {USERS}" in script.shown()[0]


@pytest.mark.parametrize("step", ["mount", "mount-2"])
def test_mount_that_was_removed_from_the_file_is_awaited_and_fenced(monkeypatch, step):
    script, stops = Script(monkeypatch, FENCE), []
    monkeypatch.setattr(SerialActions, "stop", lambda actions, number, *rest: stops.append(number))
    script.cluster.engine().local.inventory.inherit_orphan(f"safComp={step},safSu=alpha,safSg=old,safApp=old")
    script.cluster.engine().settle()
    script.report(Busy(stops[0], USERS), 10)
    assert (len(stops), script.alpha.powered) == (1, True)
    script.report(Stopped(stops[0], USERS), 4)
    assert not script.alpha.powered


@pytest.mark.parametrize("is_readopted", [False, True])
def test_lost_mount_restarts_its_service(monkeypatch, is_readopted):
    script = Script(monkeypatch)
    script.holds_back = False
    if is_readopted:
        handle = Amf.on_guard_event

        def with_mount_number(amf, event):
            if isinstance(event, Resumed):
                held = (one._replace(number=one.number or script.mounts[0]) for one in event.held)
                event = event._replace(held=tuple(held))
            handle(amf, event)

        monkeypatch.setattr(Amf, "on_guard_event", with_mount_number)
        script.alpha.guard.restart("upgrade")
        script.cluster.pass_time(5)
    assert (len(script.mounts), script.unmounts) == (1, [])
    script.lose_mount()
    assert (len(script.mounts), len(script.unmounts), script.cluster.running("db")) == (2, 1, ["alpha"])


@pytest.mark.parametrize(("failing", "unmounts"), [("/bin/space", 0), ("/srv", 1)])
def test_reporting_check_does_not_judge_a_mount_after_maintenance(monkeypatch, commands, failing, unmounts):
    # With only one program, the check would belong to that program.
    conf = DB.replace("run =", "check = /bin/space\nif_check_fails = report\nrun = /bin/cache\nrun =")
    script = Script(monkeypatch, conf=conf)
    script.holds_back = False
    commands[failing] = 0.01, 1, ""
    assert script.cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    script.lose_mount()
    assert script.cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    script.cluster.pass_time(2)
    failures = script.cluster.health().services[0].failures
    assert (len(script.mounts), len(script.unmounts), sum(failures.values())) == (2, unmounts, unmounts)


def test_mount_that_an_operator_has_redone_in_maintenance_goes_back_to_the_guard(monkeypatch):
    script = Script(monkeypatch)
    assert script.cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    script.lose_mount()
    assert len(script.mounts) == 1
    assert script.cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    script.cluster.pass_time(2)
    assert (len(script.mounts), script.unmounts, script.cluster.running("db")) == (2, [], ["alpha"])
