"""The actions of one OCF resource reach the guard one at a time."""

from __future__ import annotations

from unittest.mock import Mock

from aisexec.services.base.programs import Command, Ran, Stopped
from aisexec.services.failover.amf.drivers.serial_actions import SerialActions
from aisexec.services.failover.amf.limits import AGENT_ACTIONS_MAX


class Bench:
    def __init__(self) -> None:
        self.guard, self.events = Mock(), []
        self.actions = SerialActions(self.guard, self.events.append, on_changed=Mock())

    def act(self, number, action, component="db"):
        env = {"SA_AMF_COMPONENT_NAME": component, "OCF_RESKEY_CRM_meta_name": action}
        self.actions.run(number, component, Command(("agent", action), env), 1.0)

    @property
    def sent(self):
        return [call.args[0] for call in self.guard.method_calls]


def test_action_waits_only_for_actions_of_the_same_resource():
    bench = Bench()
    bench.act(1, "monitor")
    bench.act(2, "promote")
    bench.act(3, "monitor", "other")
    bench.actions.stop(4, "program", 1.0)
    assert bench.sent == [1, 3, 4]
    bench.actions.on_event(Ran(1, -9, True, ""))
    assert bench.sent == [1, 3, 4, 2]


def test_stop_waits_for_its_turn_and_makes_later_monitors_and_notifications_needless():
    bench = Bench()
    bench.act(1, "monitor")
    bench.actions.stop(2, "db", 1.0)
    bench.act(3, "notify")
    assert bench.sent == [1]
    bench.actions.on_event(Ran(1, 0, False, ""))
    bench.actions.on_event(Stopped(2, ""))
    assert bench.sent == [1, 2]
    assert [event.number for event in bench.events] == [1, 2, 3]


def test_action_that_the_guard_will_never_answer_blocks_nothing():
    bench = Bench()
    bench.act(1, "monitor")
    bench.act(2, "notify")
    bench.actions.clear()
    bench.act(3, "start")
    assert bench.sent == [1, 3]


def test_notifications_beyond_the_limit_are_answered_at_once():
    bench = Bench()
    for number in range(AGENT_ACTIONS_MAX + 1):
        bench.act(number, "notify")
    assert [event.number for event in bench.events] == [AGENT_ACTIONS_MAX]
