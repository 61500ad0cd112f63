"""Tests the order of stops with plans that contradict each other."""



from aisexec_guard.core.effects import Spawn
from aisexec_guard.core.events import Emptied, Tick
from aisexec_guard.core.guard import Guard


def test_plans_that_wait_for_each_other_do_not_block_the_stop():
    """A reload that reverses `after` sends its plans one by one."""
    guard, names = Guard(""), ("a", "b")
    stops = [{"kind": "command", "component": name, "argv": ["stop", name]} for name in names]
    plans = [[name, name, 0, [other], 1.0] for name, other in zip(names, names[::-1], strict=True)]
    adopted = guard.start({"resources": stops, "plans": plans}, 0.0)[0]
    effects = guard.handle(Emptied(adopted.resource), 0.0) + guard.handle(Tick(), 0.0)
    assert sorted(one.component for one in effects if isinstance(one, Spawn)) == ["a", "b"]
