"""When durable state has to wait for an operator, and when the checkers demand that it does not."""

import pytest

from aisexec.icmap import text
from aisexec.services.durable import agreement, view_change
from aisexec.services.durable.engine import Durable
from aisexec.services.failover.amf.engine import Amf
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl import state as aisctl_state
from aisexec_tools.sim.checkers.standing import must_have_durable_state
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.durable import two_disks
from aisexec_tools.sim.plans.plan import parse
from libais import cmap

HEAD = "seed 1\nquorum provider=1\nkeys ckpt.durable=*\nheal 20\n0 start 1\n0 start 2\n"
OPEN = "16 use 1 12 ckpt\n16 ckpt.open 1 12 one end\n"
TWO, THREE = "nodes 1 2\n" + HEAD, "nodes 1 2 3\n" + HEAD
NEW_DISK = "6 lose 2\n7 unplug 1\n10 start 1\n10 start 2\n"


def resume_anyway(monkeypatch):
    monkeypatch.setattr(agreement, "decide", lambda *all: view_change.decide(*all)._replace(may_resume=True))


@pytest.mark.parametrize("plan", [TWO + NEW_DISK, THREE], ids=["half of the disks", "never complete"])
def test_nodes_that_cannot_know_may_wait(plan):
    result = run(parse(plan + OPEN))
    assert not result.what
    assert not must_have_durable_state(result.history)


def test_one_of_two_disks_may_lack_an_acknowledged_change(monkeypatch):
    """Node 1 ends with the same view as after NEW_DISK alone, but node 2 has committed a later one.

    It does so on one disk, as release 1.6.0 did, whose journals may still be in use. Node 1 cannot know that.
    """
    monkeypatch.setattr(agreement, "needs_second_disk", lambda *_: False)
    monkeypatch.setattr(two_disks, "_needs_two_disks", lambda history: False)
    plan = TWO.replace("seed 1", "seed 2") + (  # with this seed, the power cut loses the unsynced write
        "1 use 2 11 ckpt\n1 ckpt.open 2 11 one end\n1 ckpt.create 2 11 a 20 end\n"
        "2 stall 1 0.9\n2.1 ckpt.overwrite 2 11 a 1 20\n2.5 unplug 1\n3 start 1\n3 stall 1 4.5\n"
        "5.5 use 2 13 ckpt\n5.5 ckpt.open 2 13 one end\n5.5 ckpt.create 2 13 b 20 end\n"
    ) + NEW_DISK + OPEN  # fmt: skip
    assert not run(parse(plan)).what
    resume_anyway(monkeypatch)
    assert run(parse(plan)).what.startswith("durable checkpoints")


@pytest.mark.parametrize("faults", [NEW_DISK, "6 unplug 3\n"], ids=["new disk", "absent node"])
def test_needless_wait_is_found(faults, monkeypatch):
    def wait_for_all(replicas, present, configured):
        decision = view_change.decide(replicas, present, configured)
        with_view = sum(one.view is not None for one in replicas.values())
        return decision._replace(may_resume=decision.may_resume and with_view in (0, 3))

    plan = parse(THREE + "0 start 3\n" + faults + OPEN)
    assert not run(plan).what
    monkeypatch.setattr(agreement, "decide", wait_for_all)
    assert run(plan).what.startswith("answers")


def final_state(plan):
    """Return the health of durable state at the end, on the last node that is running."""
    simulation, found = Simulation(parse(plan), trace=False), []

    def probe():
        node = [one for one in simulation.network.nodes.values() if one.up][-1]
        found.append(node.executive.services[Amf.id].health.cluster().durable)

    simulation.network.later(19.5, probe)
    assert not simulation.run().crash
    return found[0]


def test_status_says_that_waiting_for_a_new_disk_cannot_help():
    durable = final_state(TWO + NEW_DISK)
    assert "Node 2 has lost its durable state" in durable.reason
    assert "Waiting cannot help. After go-on, the cluster keeps the state of 1: " in durable.reason
    assert (durable.next_step.endswith("aisctl state go-on"), durable.may_lose_data) == (True, True)


def test_status_names_the_absent_node_that_can_stand_in_for_a_new_disk():
    plan = THREE + "0 start 3\n3 leave 3\n" + NEW_DISK
    reason = final_state(plan).reason
    assert reason.startswith("Durable state is waiting for node 3, which may have newer data. Node 2 has")
    assert final_state(plan + "14 start 3\n").reason == "Durable state is available."


PAIR, DEVICE = (TWO.replace("provider=1", f"provider=1 {one}") for one in ("two_node=1", "device=1 qnetd=1"))
CONFIRM_OFF = "15 use 2 11 amf\n15.5 amf.gone 2 11 1\n"


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("plan", "resumes"),
    [
        (PAIR + "4 unplug 1\n", True),
        (PAIR + "4 unplug 1\n8 crash 2\n9 start 2\n", False),
        (PAIR + "4 lose 1\n8 start 1\n11 unplug 1\n", False),
        (DEVICE + "4 unplug 1\n", True),
        (DEVICE + "4 partition 1/2 15\n10 unplug 1\n", False),
    ],
    ids=["lost", "restarted", "rejoined with an empty disk", "kept the vote", "was without the vote"],
)
def test_node_that_is_known_to_be_off_ends_the_wait_except_as_the_manual_says(plan, resumes):
    expected = "Durable state is available." if resumes else "Durable state is waiting for node 1,"
    assert final_state(plan + CONFIRM_OFF).reason.startswith(expected)


class Keys:
    """The cmap handle of the commands, on a simulated node. Durable state resumes when the key is set."""

    def __init__(self, node):
        self._node, self._has_resumed = node, False

    def __enter__(self):
        return self

    def __exit__(self, *error):
        pass

    def get_string(self, key):
        return "" if self._has_resumed else self._node.executive.map.text(key)

    def set_string(self, key, value):
        self._node.executive.map.set(key, text(value))
        self._node.carry_out()
        self._has_resumed = True


@pytest.mark.parametrize(
    ("plan", "what"),
    [(THREE + "0 start 3\n3 leave 3\n" + NEW_DISK, "node 3"), (TWO + NEW_DISK, "the lost state of node 2")],
    ids=["absent node", "all are members"],
)
def test_go_on_names_the_absent_node_and_not_the_member_with_a_new_disk(plan, what, monkeypatch, capsys):
    simulation, said, states = Simulation(parse(plan), trace=False), [], []
    node = simulation.network.nodes[1]
    monkeypatch.setattr(cmap, "Handle", lambda **options: Keys(node))
    monkeypatch.setattr(output, "confirm", said.append)

    def go_on():
        node._log = lambda subsystem, priority, line: said.append(line)
        aisctl_state.go_on.main([], standalone_mode=False)
        assert said[0].endswith(f"Resume without {what}?")

    simulation.network.later(17, go_on)
    simulation.network.later(19, lambda: states.append(node.executive.services[Durable.id].is_writable))
    assert not simulation.run().crash
    assert capsys.readouterr().out == f"Durable state resumed without {what}.\n"
    assert f"Resuming durable state without {what} (forced by aisctl state go-on)" in said
    assert states == [True]


@pytest.mark.parametrize("keys", ["", "kv.leader_key=leader "], ids=["plain", "leader_key"])
def test_go_on_warns_of_an_outdated_database_before_it_asks(keys, monkeypatch, capsys):
    plan = (TWO + NEW_DISK).replace("keys ", f"keys {keys}")
    simulation, shown = Simulation(parse(plan), trace=False), []
    monkeypatch.setattr(cmap, "Handle", lambda **options: Keys(simulation.network.nodes[1]))
    monkeypatch.setattr(output, "confirm", lambda question: shown.append(capsys.readouterr().err))
    simulation.network.later(17, lambda: aisctl_state.go_on.main([], standalone_mode=False))
    assert not simulation.run().crash
    assert ["data_dir" in text for text in shown] == [bool(keys)]
