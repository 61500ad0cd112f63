"""Restored and other journals are never merged silently.

The checkers know only restores on all nodes, so these tests compare the nodes' disks and memories themselves.
"""

from unittest.mock import patch

import pytest

from aisexec.journal.backup import NUMBER, pack_backup
from aisexec.journal.recovery import recover
from aisexec.journal.steps import Stored
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.kv.engine import KeyValue
from aisexec.services.data.msg.engine import Msg
from aisexec.services.durable.engine import Durable
from aisexec.services.failover.amf.engine import Amf
from aisexec_ipc.status.health import Health
from aisexec_tools.common import stored
from aisexec_tools.sim.cluster.disk import Disk
from tests.harness.shared.sim.kv_plans import client, each, simulate

HEAD = "seed {seed}\ntimeouts seqno_unchanged_const=3\nkeys ckpt.durable=* msg.durable=*\nheal 19\n"
THREE = HEAD + "nodes 1 2 3\nquorum provider=1\n" + each(0, "start")
PAIR = HEAD + "nodes 1 2\nquorum provider=1 two_node=1\n" + each(0, "start", (1, 2))
FILL = client(1, 1, "put a 9", "put b 9") + (
    "1 use 1 11 ckpt\n1 ckpt.open 1 11 one end\n1 ckpt.create 1 11 a 20 end\n1 ckpt.close 1 11\n"
    "1 use 1 12 msg\n1 msg.open 1 12 one 9000 end\n1 msg.send 1 12 one 2 20 1\n1 msg.close 1 12\n"
)
MISTAKE = client(3, 1, "delete a z") + (
    "3 use 1 13 ckpt\n3 ckpt.unlink 1 13 one\n3 ckpt.open 1 13 two end\n3 ckpt.create 1 13 b 20 end\n"
    "3 use 1 14 msg\n3 msg.open 1 14 one 9000 end\n3 msg.get 1 14 1 1\n3 msg.send 1 14 one 2 20 1\n"
)
BACKUP = {"keys": 2, "checkpoints": [b"one"], "messages": 2}
LATER = {"keys": 0, "checkpoints": [b"two"], "messages": 3}
WAITING = "Durable state is waiting for your choice: "


def contents(entries):
    found = stored.items(entries)
    return {
        "keys": sum(len(item.parts) for item in found if item.kind == stored.STORE),
        "checkpoints": [item.name for item in found if item.kind == stored.CHECKPOINT and item.parts],
        "messages": sum(len(item.parts) for item in found if item.kind == stored.QUEUE),
    }


class Story:
    """A cluster that has the state BACKUP at 2 s, and LATER from 4 s on."""

    def __init__(self, cluster, steps, *, seed=1, work=FILL + MISTAKE):
        self.simulation = simulate(cluster.format(seed=seed) + work + steps)
        self.network = self.simulation.network
        self.nodes = self.network.nodes
        self._backups = {}
        self.back_up(2)

    def at(self, when, action):
        """Return a list that gets the result of `action` at the given time."""
        found = []
        self.network.later(when, lambda: found.append(action()))
        return found

    def back_up(self, when):
        self.at(when, lambda: self._backups.update({when: recover(self.nodes[1].disk.peek()).entries}))

    def restore(self, when, *nodeids, backup=2):
        def restore():
            for nodeid in nodeids:
                assert not self.nodes[nodeid].up
                with patch("time.time_ns", return_value=self.network.wall_time(nodeid) + nodeid):
                    entries = stored.restored_journal(self._backups[backup])
                self.nodes[nodeid].disk.replace_journal(NUMBER, b"".join(pack_backup(entries, nodeid)))

        self.at(when, restore)

    def health(self, nodeid):
        return self.nodes[nodeid].executive.services[Amf.id].health.cluster().durable

    def follow_advice(self, alternative):
        """If the status asks for a choice, take one of the ways out that it names."""
        health = self.health(1)
        if health.reason.startswith(WAITING):
            (step,) = health.advice.alternatives[alternative]
            assert step.argv == ("aisctl", "state", "go-on")
            self.nodes[int(step.nodes[0])].go_on()

    def _in_memory(self, node):
        services = node.executive.services
        return {
            "keys": services[KeyValue.id].count,
            "checkpoints": [one.name for one in services[Ckpt.id].registry.table if one.sections],
            "messages": services[Msg.id]._persistence.count,
        }

    def on_disk(self, nodeid):
        return contents(recover(self.nodes[nodeid].disk.peek()).entries)

    def kept(self):
        """Return the contents of the folders that the nodes have kept aside."""
        return {
            nodeid: [contents(recover(Stored({n: bytes(d) for n, d in one.items()})).entries) for one in kept]
            for nodeid, node in self.nodes.items()
            if (kept := node.disk.kept)
        }

    def ends_with(self, expected):
        """Run, and check that every node serves and stores this state."""
        nodes = self.nodes.items()
        seen = self.at(18.9, lambda: [(self.health(n).reason, self._in_memory(node)) for n, node in nodes])
        assert not self.simulation.run().crash
        assert seen == [[("Durable state is available.", expected)] * len(nodes)]
        assert [self.on_disk(nodeid) for nodeid in self.nodes] == [expected] * len(nodes)


def restart(cluster, stop=5, start=7):
    nodes = (1, 2, 3) if cluster is THREE else (1, 2)
    return each(stop, "unplug", nodes) + each(start, "start", nodes)


def meeting(cluster, restored, steps="", **options):
    story = Story(cluster, restart(cluster) + steps, **options)
    story.restore(6, *restored)
    return story


MEETINGS = pytest.mark.parametrize(
    ("cluster", "restored", "others"),
    [(PAIR, [1], [2]), (THREE, [1, 2], [3]), (THREE, [2], [1, 3])],
    ids=["pair", "two of three", "one of three"],
)
WAYS_OUT = pytest.mark.parametrize("way", [0, 1], ids=["keep the backup", "keep the other state"])


@pytest.mark.tier("all", after=1)
@MEETINGS
@WAYS_OUT
def test_cluster_waits_and_each_way_out_keeps_its_side(cluster, restored, others, way):
    story = meeting(cluster, restored)
    waits = story.at(11, lambda: [(story.health(nodeid), story.on_disk(nodeid)) for nodeid in story.nodes])
    story.at(12, lambda: story.follow_advice(way))
    story.ends_with((BACKUP, LATER)[way])
    for nodeid, (health, on_disk) in enumerate(waits[0], 1):
        assert (health.state, health.reason.startswith(WAITING)) == (Health.FAILED, True)
        assert on_disk == (BACKUP if nodeid in restored else LATER)
    assert story.kept() == {nodeid: [(LATER, BACKUP)[way]] for nodeid in (others, restored)[way]}


def meeting_without_the_newest_node(steps=""):
    """Node 2 has missed the changes after the backup, so only the absent node 3 still has them."""
    story = Story(THREE, "2.5 unplug 2\n" + each(5, "unplug", (1, 3)) + each(7, "start", (1, 2)) + steps)
    story.restore(6, 1)
    return story


def test_choice_against_the_backup_gives_up_no_absent_node():
    story = meeting_without_the_newest_node("13 start 3\n")
    story.at(10, lambda: story.follow_advice(1))
    reasons = story.at(12, lambda: [story.health(nodeid).reason for nodeid in (1, 2)])
    story.at(16, lambda: story.follow_advice(1))
    story.ends_with(LATER)
    assert all(reason.startswith("Durable state is waiting for node 3") for reason in reasons[0])
    assert story.kept() == {1: [BACKUP]}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("nodeid", [1, 2])
def test_second_go_on_gives_up_the_absent_node(nodeid):
    story = meeting_without_the_newest_node("14 start 3\n")
    story.at(10, lambda: story.follow_advice(1))
    story.at(12, story.nodes[nodeid].go_on)
    story.ends_with(BACKUP)  # node 2 has the same contents
    assert story.kept() == {1: [BACKUP]}


def test_choice_of_the_backup_waits_for_no_absent_node_and_keeps_its_state():
    story = meeting_without_the_newest_node("13 start 3\n")
    story.at(10, lambda: story.follow_advice(0))
    story.ends_with(BACKUP)
    assert story.kept() == {2: [BACKUP], 3: [LATER]}


def test_status_counts_each_journal_after_further_rings():
    story = meeting(THREE, [1, 2], "9 crash 3\n9.1 start 3\n")
    health = story.at(13, lambda: story.health(3))
    story.at(14, lambda: story.follow_advice(0))
    story.ends_with(BACKUP)
    assert health[0].reason == WAITING + (
        "1, 2 have a restored backup (2 keys, 1 checkpoint and 2 messages),"
        " and 3 has other state (0 keys, 1 checkpoint and 3 messages)."
    )
    assert health[0].next_step == (
        "To keep the backup of 1, 2, run on node 1: aisctl state go-on;"
        " or to keep the state of 3, run on node 3: aisctl state go-on"
    )


def cut_power_at_write(monkeypatch, story, number, victims, after):
    """Cut the power once this many disk steps have ended after a time. Return the list of those steps."""
    finish, steps = Disk._finish, []

    def cut():
        for nodeid in victims:
            story.nodes[nodeid].power_off()
            story.network.later(0.5, story.nodes[nodeid].start)

    def counting(disk, step):
        if story.network.now > after:
            steps.append(step)
            if len(steps) == number:
                story.network.later(0.0, cut)
        return finish(disk, step)

    monkeypatch.setattr(Disk, "_finish", counting)
    return steps


@pytest.mark.tier("all")
@pytest.mark.timeout(600)
@WAYS_OUT
@pytest.mark.parametrize(
    ("cluster", "restored", "others", "everywhere"),
    [(PAIR, [1], [2], True), (PAIR, [1], [2], False), (THREE, [1, 2], [3], True)],
    ids=["pair", "the chosen node of a pair", "three"],
)
def test_power_cut_at_each_write_after_the_choice(cluster, restored, others, way, everywhere, monkeypatch):
    winners, losers = ((restored, others), (others, restored))[way]
    for number in range(1, 100):
        story = meeting(cluster, restored, seed=number)
        victims = list(story.nodes) if everywhere else winners[:1]
        with monkeypatch.context() as patches:
            steps = cut_power_at_write(patches, story, number, victims, after=10)
            story.at(10, lambda story=story: story.follow_advice(way))
            story.at(14, lambda story=story, node=winners[0]: story.nodes[node].go_on())
            story.ends_with((BACKUP, LATER)[way])
        kept = story.kept()
        assert (sorted(kept), number) == (losers, number)
        assert all(one == (LATER, BACKUP)[way] for folders in kept.values() for one in folders)
        if len(steps) < number:
            return
    pytest.fail("the writes never end")


@pytest.mark.tier("all")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("cluster", [PAIR, THREE], ids=["pair", "three"])
def test_power_cut_at_each_write_after_a_restore_on_all_nodes(cluster, monkeypatch):
    for number in range(1, 100):
        story = meeting(cluster, (1, 2, 3) if cluster is THREE else (1, 2), seed=number)
        with monkeypatch.context() as patches:
            steps = cut_power_at_write(patches, story, number, list(story.nodes), after=6.5)
            story.ends_with(BACKUP)
        assert story.kept() == {}
        if len(steps) < number:
            return
    pytest.fail("the writes never end")


def test_node_that_starts_late_with_the_same_backup_counts_as_one_with_the_others():
    steps = each(5, "unplug") + each(8, "start", (1, 2)) + each(11, "unplug", (1, 2)) + each(12, "start")
    story = Story(THREE, steps)
    story.restore(6, 1, 2, 3)
    story.ends_with(BACKUP)
    assert story.kept() == {}


def test_two_backups_conflict():
    story = meeting(PAIR, [1])
    story.back_up(4.5)
    story.restore(6, 2, backup=4.5)
    health = story.at(11, lambda: story.health(1))
    story.at(12, lambda: story.follow_advice(1))
    story.ends_with(LATER)
    assert "2 has another restored backup (0 keys" in health[0].reason
    assert story.kept() == {1: [BACKUP]}


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("cluster", "empty"), [(PAIR, [2]), (THREE, [3]), (THREE, [2, 3])], ids=["pair", "one", "two"]
)
def test_empty_journals_cause_no_wait(cluster, empty):
    story = meeting(cluster, {1, 2} - set(empty), each(4.9, "lose", empty))
    story.ends_with(BACKUP)
    assert story.kept() == {}


def test_journal_with_a_newer_view_and_no_data_is_empty():
    """Node 2 stands for a new machine, whose daemon has run before the restore."""
    steps = each(3, "lose", (1, 2)) + each(3.5, "start", (1, 2)) + restart(PAIR, 7, 9)
    story = Story(PAIR, steps, work=FILL)
    served = story.at(6.9, lambda: story.nodes[2].executive.services[Durable.id].is_writable)
    story.restore(8, 1)
    story.ends_with(BACKUP)
    assert (served, story.kept()) == ([True], {})


def test_empty_journal_does_not_stand_in_for_an_absent_node():
    story = Story(THREE, each(5, "unplug", (1, 3)) + "5 lose 2\n7 start 1\n7 start 2\n11 start 3\n")
    story.restore(6, 1)
    alone = story.at(10, lambda: story.health(1).reason)
    story.at(14, story.nodes[2].go_on)  # it has nothing to choose
    still = story.at(15, lambda: story.health(2).reason)
    story.at(15.1, lambda: story.follow_advice(1))
    story.ends_with(LATER)
    assert alone[0].startswith("Durable state is waiting for node 3")
    assert still[0].startswith(WAITING)


@pytest.mark.parametrize("cluster", [PAIR, THREE], ids=["pair", "three"])
def test_restored_node_takes_the_data_of_a_serving_cluster(cluster):
    story = Story(cluster, "5 leave 2\n8 start 2\n12 leave 2\n14 start 2\n")
    story.restore(7, 2)
    story.ends_with(LATER)
    assert story.kept() == {2: [BACKUP]}


@pytest.mark.parametrize("is_serving", [True, False], ids=["serving", "starting again"])
def test_restore_holds_once_it_has_served_even_on_new_machines(is_serving):
    """Their ring numbers begin again, so that the old node's view would be the newer one."""
    steps = "5 unplug 3\n" + each(5, "lose", (1, 2)) + each(7, "start", (1, 2))
    story = Story(THREE, steps + ("12 start 3\n" if is_serving else restart(THREE, 11, 12)))
    story.restore(6, 1, 2)
    story.at(4.9, lambda: setattr(story.network, "begin_ring_seq", lambda: 1))
    story.ends_with(BACKUP)
    assert story.kept() == {3: [LATER]}


@pytest.mark.parametrize("cut", ["", "8 partition 1,2/3 4\n"], ids=["meets them", "joins them later"])
def test_node_that_has_kept_running_undoes_nothing_of_the_restore(cut):
    """It has its newest segment open, and remembers the deletions of the checkpoint and the queue."""
    unlink = "4 msg.close 1 14\n4 msg.unlink 1 14 one\n"
    story = Story(THREE, unlink + each(5, "unplug", (1, 2)) + cut + each(9, "start", (1, 2)))
    story.restore(6, 1, 2)
    story.at(14, lambda: story.follow_advice(0))
    story.ends_with(BACKUP)
    assert story.kept() == {3: [LATER | {"messages": 0}]}


@pytest.mark.parametrize("seconds", [5, 10], ids=["ended", "lasting"])
def test_choice_keeps_the_changes_that_a_stalled_disk_has_missed(seconds):
    """Nodes 1 and 2 have committed them. After the restore, only the memory of node 3 has them."""
    story = Story(THREE, f"2.5 stall 3 {seconds}\n" + each(5, "unplug", (1, 2)) + each(9, "start", (1, 2)))
    story.restore(6, 1, 2)
    story.at(11, lambda: story.follow_advice(1))
    story.ends_with(LATER)
    assert story.kept() == {1: [BACKUP], 2: [BACKUP]}


@pytest.mark.tier("test")
def test_second_restore_of_a_backup_conflicts_with_the_first():
    story = meeting(PAIR, [1, 2], client(9, 1, "delete a z") + restart(PAIR, 11, 12))
    story.restore(11.5, 1)
    health = story.at(15, lambda: story.health(1))
    story.at(15.1, lambda: story.follow_advice(0))
    story.ends_with(BACKUP)
    assert health[0].reason.startswith(WAITING)
    assert story.kept() == {2: [BACKUP | {"keys": 0}]}


def test_restore_holds_if_the_other_node_goes_during_the_wait():
    story = meeting(THREE, [1, 2], "10 unplug 3\n15 start 3\n")
    story.ends_with(BACKUP)
    assert story.kept() == {3: [LATER]}


def test_restored_nodes_wait_for_a_member_that_is_loading():
    story = meeting(THREE, [1, 2], "6 slow-data 3 0.05\n")
    loading = story.at(7.5, lambda: story.nodes[3].executive.services[Durable.id].is_loading)
    story.at(13, lambda: story.follow_advice(1))
    story.ends_with(LATER)
    assert loading == [True]
