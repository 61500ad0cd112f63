"""What clients see while only absent nodes may have their checkpoint, and afterwards."""

from __future__ import annotations

import pytest

from aisexec.services.data.ckpt.limits import CKPT_MISSING_SECONDS
from aisexec.services.data.ckpt.persistence import Persistence
from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import programs, snapshots_of
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from tests.sim.fetch_plans import SECTIONS, SET_DEFAULT, SIZE, fetcher_is_cut_off, source_goes


class Outcome:
    """A run that has passed all checkers, and in which a checkpoint went missing."""

    def __init__(self, text):
        result = run(parse(text), trace=True)
        assert not result.failed, result.what
        self.history = result.history
        assert self.logged("is unavailable")

    def logged(self, words):
        return [mark.at for _, mark in self.history.marks if mark.kind == "log" and words in mark.text]

    def calls(self, pid, verb):
        (program,) = (one for one in programs(self.history, "ckpt") if one.connected.pid == pid)
        return [call for call in program.calls.values() if call.request == f"ckpt.{verb}"]

    def sections(self):
        """Return the section ids of the only checkpoint at the end."""
        (held,) = snapshots_of(self.history, "ckpt", "end")[0].content.checkpoints.values()
        return {key.decode() for key in held.sections}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("release", ["", "0 release 1 previous\n"], ids=["current", "mixed"])
@pytest.mark.parametrize("durable", [False, True])
def test_handle_reads_its_checkpoint_after_a_cut_during_the_fetch(durable, release):
    outcome = Outcome(release + fetcher_is_cut_off(durable=durable))
    during, after = outcome.calls(13, "read")
    assert during.until > 7
    assert len(during.answer.result[0]) == len(after.answer.result[0]) == SIZE
    assert not outcome.logged("is lost")


@pytest.mark.parametrize(
    ("quorum", "nodes", "sides"),
    [
        ("provider=1", "1 2 3", "1/2,3"),
        ("provider=0", "1 2 3", "1/2,3"),
        ("provider=1 two_node=1", "1 2", "1/2"),
        ("provider=1 tie_breaker=2", "1 2", "1/2"),
    ],
)
def test_new_checkpoint_does_not_replace_one_that_is_cut_off(quorum, nodes, sides):
    outcome = Outcome(source_goes(f"partition {sides} 4", quorum=quorum, nodes=nodes) + SET_DEFAULT)
    assert outcome.sections() == {*SECTIONS, "default"}


def test_node_that_starts_meanwhile_waits_as_well():
    restart = "5.5 crash 3\n5.6 start 3\n7.5 use 3 23 ckpt\n7.5 ckpt.open 3 23 one end\n"
    outcome = Outcome(source_goes("partition 1/2,3 6") + restart + "7.5 ckpt.create 3 23 default 20 end")
    assert outcome.sections() == {*SECTIONS, "default"}


def test_open_that_is_in_flight_at_the_cut_waits():
    outcome = Outcome(source_goes("partition 1/2,3 4") + SET_DEFAULT.replace("\n6 ", "\n5.09 "))
    assert outcome.sections() == {*SECTIONS, "default"}


def test_unlink_waits_and_then_takes_effect():
    outcome = Outcome(source_goes("partition 1/2,3 4") + "6 use 3 23 ckpt\n6 ckpt.unlink 3 23 one")
    (unlink,) = outcome.calls(23, "unlink")
    assert unlink.done
    assert unlink.until > 7.9


def test_merge_rule_applies_after_the_wait_and_the_old_handle_stays_lost():
    outcome = Outcome(source_goes("partition 1/2,3 35", heal=42) + SET_DEFAULT + "41 ckpt.read 2 12 default")
    lost, later = outcome.calls(12, "read")
    assert lost.answer.error == later.answer.error == CsError.BAD_HANDLE
    assert lost.until - outcome.logged("is unavailable")[0] == pytest.approx(CKPT_MISSING_SECONDS, abs=0.3)
    assert outcome.sections() == {"default"}


@pytest.mark.parametrize("durable", [False, True])
def test_wait_has_no_limit_without_quorum(durable):
    plan = fetcher_is_cut_off(durable=durable).replace("1,2/3 3", "1,2/3 35").replace("heal 10", "heal 42")
    during, _ = Outcome(plan).calls(13, "read")
    assert during.done
    assert during.until > 38.9


@pytest.mark.parametrize(
    "fault", ["unplug 1\n7 confirm-off 2 1", "crash 1\n7 start 1"], ids=["confirmed off", "back without it"]
)
def test_wait_ends_as_soon_as_the_loss_is_certain(fault):
    outcome = Outcome(source_goes(fault))
    (read,) = outcome.calls(12, "read")
    assert read.answer.error == CsError.BAD_HANDLE
    assert 7 < read.until < 8
    assert outcome.logged("is lost")


def test_wait_for_a_dead_node_ends_by_itself():
    (read,) = Outcome(source_goes("crash 1", heal=6)).calls(12, "read")
    assert read.answer.error == CsError.BAD_HANDLE


def test_ring_without_quorum_may_wait_to_the_end():
    (read,) = Outcome(source_goes("crash 1\n3.9 crash 3", heal=6)).calls(12, "read")
    assert read.answer is None


@pytest.mark.parametrize("durable", [False, True])
def test_waiting_handle_counts_as_open(durable):
    plan = fetcher_is_cut_off(durable=durable) + "1.5 ckpt.retain 1 11 0\n8.5 ckpt.close 1 11"
    assert Outcome(plan).sections() == {*SECTIONS}


@pytest.mark.parametrize("durable", [False, True])
def test_checkpoint_that_was_deleted_meanwhile_is_lost(durable):
    plan = fetcher_is_cut_off(durable=durable) + "6 ckpt.close 1 11\n6 ckpt.unlink 1 11 one"
    outcome = Outcome(plan)
    assert [read.answer.error for read in outcome.calls(13, "read")] == [CsError.BAD_HANDLE] * 2
    assert len(outcome.logged("is lost")) == 1


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("at", [6, 7.1, 7.2, 7.22, 7.24, 7.26, 7.3])
def test_handle_that_is_closed_around_the_merge_leaves_no_open_count(at):
    Outcome(fetcher_is_cut_off(durable=False).replace("9.5 ckpt.read 3 13 h", f"{at} exit 3 13"))


def test_durable_handle_does_not_fall_back_to_a_plain_namesake(monkeypatch):
    """Node 3 creates a plain checkpoint before it meets the others, whose checkpoint is durable."""
    monkeypatch.setattr(Persistence, "is_durable", lambda self, name: self._context.nodeid != 3)
    alone = "2.1 start 3\n2.1 partition 1,2/3 1.35\n2.5 use 3 33 ckpt\n2.5 ckpt.open 3 33 one end\n"
    during, _ = Outcome(fetcher_is_cut_off(durable=True).replace("3.5 start 3\n", alone)).calls(13, "read")
    assert len(during.answer.result[0]) == SIZE


def test_empty_namesake_does_not_stand_in_for_a_checkpoint_that_is_cut_off():
    """A program of node 2 opens the name at boot, before its node has met the others."""
    boot = "0 partition 1/2,3 3.45\n0 start 2\n2.5 use 2 32 ckpt\n2.5 ckpt.open 2 32 one end\n"
    plan = source_goes("partition 1/2,3 4").replace("3.5 start 2\n", boot)
    outcome = Outcome(f"{plan}{SET_DEFAULT}6 ckpt.read 2 32 a")
    assert len(outcome.calls(32, "read")[0].answer.result[0]) == SIZE
    assert outcome.sections() == {*SECTIONS, "default"}


LATE_BOOT = """5 start 3
5 partition 1/2/3 1
5.3 use 3 33 ckpt
5.3 ckpt.open 3 33 one end
6.01 partition 1/2,3 {seconds}
"""
"""Node 3 starts after the cut, and a program there opens the name before node 3 has met node 2."""


def late_boot(seconds, calls, heal=12):
    plan = source_goes("partition 1/2,3 6", heal=heal)
    return Outcome(plan.replace("3.5 start 3\n", LATE_BOOT.format(seconds=seconds)) + calls)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("at", [6.1, 6.2, 6.22, 6.24, 8])
def test_empty_namesake_of_a_node_that_joins_meanwhile_does_not_replace_the_checkpoint(at):
    assert late_boot(4, f"{at} ckpt.create 3 33 default 20 end").sections() == {*SECTIONS, "default"}


@pytest.mark.parametrize(("verb", "arguments"), [("read", "a"), ("overwrite", "a 1 20")])
def test_empty_namesake_of_a_node_that_joins_meanwhile_reports_no_missing_section(verb, arguments):
    (call,) = late_boot(4, f"8 ckpt.{verb} 3 33 {arguments}").calls(33, verb)
    assert call.done


def test_empty_namesake_works_once_the_checkpoint_is_lost():
    outcome = late_boot(35, "8 ckpt.create 3 33 default 20 end", heal=43)
    (create,) = outcome.calls(33, "create")
    assert create.done
    assert create.until == pytest.approx(outcome.logged("is lost")[0], abs=0.5)


def test_wait_includes_a_node_that_was_cut_off_before_the_fetch():
    """Node 3 has a complete copy. Node 2 fetches from node 1, which restarts at once."""
    early = "0 start 3\n2.2 partition 1,2/3 7\n"
    outcome = Outcome(source_goes("crash 1\n5.5 start 1").replace("3.5 start 3\n", early) + SET_DEFAULT)
    assert outcome.sections() == {*SECTIONS, "default"}
    assert not outcome.logged("is lost")


def test_wait_for_a_node_that_has_never_started_ends_by_itself():
    (read,) = Outcome(source_goes("crash 1\n7 start 1").replace("3.5 start 3\n", "")).calls(12, "read")
    assert read.answer.error == CsError.BAD_HANDLE
    assert read.until == pytest.approx(7 + CKPT_MISSING_SECONDS, abs=0.5)


def test_wait_continues_while_only_some_holders_are_off():
    plan = source_goes("partition 1/2,3,4 4", nodes="1 2 3 4 5")
    plan = plan.replace("3.5 start 5\n", "0 start 5\n0.5 unplug 5\n")
    assert Outcome(f"{plan}5.6 confirm-off 2 5\n{SET_DEFAULT}").sections() == {*SECTIONS, "default"}
