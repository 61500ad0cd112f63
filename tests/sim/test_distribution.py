"""A file that `aisctl config apply` distributes reaches all nodes or none, whatever fails meanwhile."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import NamedTuple

import pytest

from aisexec.config.types.options import AMF_CONF
from aisexec.services.base.service import Client
from aisexec.services.configuration.distribution import codec
from aisexec.services.configuration.distribution.catalogue import Catalogue
from aisexec.services.configuration.distribution.engine import NOT_ENCRYPTED, Distribution
from aisexec.services.configuration.distribution.messages import (
    Action,
    Change,
    Commit,
    Copy,
    File,
    Query,
    Result,
    Revision,
)
from aisexec.services.configuration.distribution.round import NO_QUORUM, Round
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER
from aisexec_tools.sim.checkers.distribution import Attempt, violations
from tests.harness.failover import NAMES
from tests.harness.shared.sim.configurations import DB
from tests.harness.shared.sim.definitions import OTHER, PG, is_undisturbed, reload, start, stop
from tests.harness.shared.sim.distribution import apply, make, request, service, started, write


def files(cluster):
    return [node.config_files.texts.get(AMF_CONF) for node in cluster.nodes.values()]


def test_change_is_previewed_installed_everywhere_and_can_be_rolled_back():
    cluster = started()
    checked = apply(cluster, PG, is_check=True)
    assert [one[:2] for one in checked.services] == [("db", Action.STOP), ("pg", Action.START)]
    assert (checked.result, files(cluster)) == (Result.VALID, [DB] * 3)
    base = service(cluster.node("beta")).state().base
    assert (apply(cluster, PG).result, files(cluster)) == (Result.APPLIED, [PG] * 3)
    assert cluster.runs("pg", "alpha")
    outdated = apply(cluster, OTHER, "beta", base=base)
    assert outdated.result is Result.BUSY
    assert "has changed since" in outdated.reasons[0]
    assert apply(cluster, PG).result is Result.APPLIED
    assert [one.previous for one in service(cluster.node("gamma")).state().revisions] == [DB]
    assert (apply(cluster, None).result, files(cluster)) == (Result.APPLIED, [None] * 3)
    assert cluster.runs("pg")


def test_one_node_that_objects_or_cannot_write_stops_the_change_everywhere():
    cluster = started()
    outcome = apply(cluster, PG + "# invalid on 3\n")
    assert (outcome.result, [bool(one.errors) for one in outcome.nodes]) == (
        Result.REFUSED,
        [False, False, True],
    )
    cluster.node("beta").config_files.is_writable = False
    assert apply(cluster, PG).reasons == ("The check has failed on node 2.",)
    cluster.partition([1, 2], [3])
    cluster.settle([3])
    assert apply(cluster, PG, "gamma").reasons == (NO_QUORUM,)
    assert files(cluster) == [DB] * 3
    assert is_undisturbed(cluster)


@pytest.mark.parametrize("other", ["alpha", "beta"])
def test_of_two_simultaneous_changes_one_wins(other):
    cluster = started()
    first, second = request(cluster.node("alpha"), PG), request(cluster.node(other), OTHER)
    assert cluster.wait(lambda: first and second, 10.0)
    assert {first[0].result, second[0].result} == {Result.APPLIED, Result.BUSY}
    assert files(cluster) == [PG if first[0].result is Result.APPLIED else OTHER] * 3


def test_node_that_was_down_gets_the_file_and_retries_until_it_can_write():
    cluster = started()
    stop(cluster, "gamma")
    assert apply(cluster, PG).absent == ("node 3",)
    cluster.node("gamma").config_files.is_writable = False
    start(cluster, "gamma")
    assert files(cluster) == [PG, PG, DB]
    cluster.node("gamma").config_files.is_writable = True
    assert cluster.wait(lambda: files(cluster) == [PG] * 3, 10.0)
    assert service(cluster.node("gamma")).state().files[1].text == PG


def test_committed_services_take_effect_although_the_ring_breaks_before_the_vote():
    cluster = started(make(4))
    answers = request(cluster.node("alpha"), PG)
    assert cluster.wait(lambda: service(cluster.node("gamma")).catalogue.revisions, 10.0)
    cluster.node("delta").power_off()
    assert cluster.runs("pg", "alpha")
    assert answers[0].result is Result.UNFINISHED
    assert files(cluster)[:3] == [PG] * 3


def test_revision_that_a_manual_edit_has_superseded_is_not_passed_on():
    cluster = started()
    stop(cluster, "gamma")
    apply(cluster, PG)
    for node in cluster.nodes.values():
        write(node, OTHER)
    assert reload(cluster) == (CsError.OK, "")
    start(cluster, "gamma")
    assert files(cluster) == [OTHER] * 3


def test_change_is_refused_while_a_member_cannot_receive_files():
    cluster = make()
    cluster.node("gamma").is_corosync = True
    cluster.start()
    assert "corosync on node 3" in apply(cluster, PG).reasons[0]
    assert files(cluster) == [DB] * 3


def test_daemons_take_files_only_from_root_and_only_with_encryption(monkeypatch):
    cluster = make()
    gamma = cluster.node("gamma")
    gamma.options = replace(gamma.options, encrypted=False)
    started(cluster)
    assert apply(cluster, PG, "gamma").reasons == (NOT_ENCRYPTED,)
    assert apply(cluster, PG).nodes[2].errors == (NOT_ENCRYPTED,)
    sender, answers = service(cluster.node("alpha")), []
    sender._send(Commit(1, 1, ()))
    sender._send(Copy((Revision(AMF_CONF, 1, PG, DB), Revision("../passwd", 1, "", None))))
    cluster.node("alpha").carry_out()
    cluster.pass_time(1)
    assert [node.config_files.texts for node in cluster.nodes.values()][1:] == [
        {AMF_CONF: PG},
        {AMF_CONF: DB},
    ]
    monkeypatch.setattr(sender.context, "respond", lambda client, message: answers.append(message))
    data = bytes(REQUEST_HEADER.size) + codec.pack(Change((File(AMF_CONF, OTHER),)))
    for handler in sender.requests().values():
        handler.handler(Client(1, 1, uid=1000, gid=0), data)
    assert [RESPONSE_HEADER.unpack(one).error for one in answers] == [CsError.ACCESS] * len(codec.REQUESTS)


@pytest.mark.tier("all")
@pytest.mark.parametrize(("uid", "error"), [(0, CsError.OK), (1000, CsError.OK), (1001, CsError.ACCESS)])
def test_development_node_also_answers_its_owner(monkeypatch, uid, error):
    cluster = make()
    started(cluster)
    engine, answers = service(cluster.node("alpha")), []
    engine.context.machine.owner = 1000
    monkeypatch.setattr(engine.context, "respond", lambda client, message: answers.append(message))
    query = engine.requests()[codec.REQUESTS.index(Query)]
    query.handler(Client(1, 1, uid=uid, gid=1000), bytes(REQUEST_HEADER.size) + codec.pack(Query()))
    assert [RESPONSE_HEADER.unpack(one).error for one in answers] == [error]


class Step(NamedTuple):
    """A change that alpha, beta or gamma requests, and the fault that follows it after `delay` seconds."""

    proposer: str
    is_invalid: bool = False
    delay: float = 1.0
    fault: str = "none"
    victim: str = "gamma"
    heals: bool = False


def draw_steps(seed):
    chance, names = random.Random(seed), NAMES[:3]
    return [
        Step(
            chance.choice(names),
            chance.random() < 0.25,
            chance.uniform(0, 0.09),  # a change takes about this long
            chance.choice(["crash", "power", "blackout", "partition", "none"]),
            chance.choice(names),
            chance.random() < 0.6,
        )
        for _ in range(4)
    ]


def broken_promises(steps):
    """Play the steps, bring all nodes together again, and return the checker's findings."""
    cluster, requests = started(), []
    nodes = list(cluster.nodes.values())
    for number, step in enumerate(steps):
        proposer, victim = cluster.node(step.proposer), cluster.node(step.victim)
        text = DB.replace("bin/db", f"bin/db {number}") + "# invalid on 2\n" * step.is_invalid
        if proposer.serving:
            requests.append((text, request(proposer, text)))
        cluster.pass_time(step.delay)
        if step.fault == "crash":
            victim.end("crash")
        elif step.fault == "partition":
            cluster.partition([victim.nodeid], [one.nodeid for one in nodes if one is not victim])
        for node in {"power": [victim], "blackout": nodes}.get(step.fault, ()):
            node.power_off()
        cluster.pass_time(3)  # enough for a new ring
        if step.heals or number == len(steps) - 1:
            cluster.heal()
            start(cluster, "alpha", "beta", "gamma")
    attempts = [Attempt(text, answers[0].result if answers else None) for text, answers in requests]
    if "# invalid" in files(cluster)[0]:
        # Beta was absent, and keeps its file rather than one that it could not start with.
        assert "# invalid" not in files(cluster)[1]
        attempts.append(Attempt(PG, apply(cluster, PG).result))
    return list(violations(AMF_CONF, DB, attempts, cluster.nodes))


@pytest.mark.tier("all")
@pytest.mark.parametrize("seed", range(20))
def test_file_reaches_all_nodes_or_none_under_random_faults(seed):
    assert broken_promises(draw_steps(seed)) == []


MISSED = [Step("alpha", fault="crash"), Step("alpha")]
MISSED_BEFORE_BLACKOUT = [MISSED[0], Step("alpha", fault="blackout")]


def test_node_gets_a_missed_file_even_after_a_power_cut_of_all_nodes():
    assert broken_promises(MISSED_BEFORE_BLACKOUT) == []


def test_node_that_has_never_run_does_not_count_as_an_old_release():
    cluster = make()
    start(cluster, "alpha", "beta")
    assert apply(cluster, PG).result is Result.APPLIED


def commit_whatever_the_verdicts(self, new, decide=Round._decide):
    if new is not None and any(one.errors for one in self._verdicts.values()):
        self._send(Commit(self._proposal.serial, self._context.wall_time, ()))
    decide(self, new)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("owner", "member", "fault", "steps", "promise"),
    [
        (Distribution, "_on_offer", lambda *_: None, MISSED, "all or nothing"),
        (
            Round,
            "_decide",
            commit_whatever_the_verdicts,
            [Step("alpha", is_invalid=True)],
            "nothing if refused",
        ),
        (Catalogue, "restore", lambda self: None, MISSED_BEFORE_BLACKOUT, "never lost"),
    ],
)
def test_planted_fault_is_caught(monkeypatch, owner, member, fault, steps, promise):
    monkeypatch.setattr(owner, member, fault)
    assert any(one.startswith(promise) for one in broken_promises(steps))


def test_applied_change_is_in_the_history_and_a_preview_is_not():
    cluster = started()
    assert apply(cluster, PG, is_check=True).result is Result.VALID
    assert apply(cluster, PG, "beta").result is Result.APPLIED
    cluster.pass_time(1)
    commands = [(one.node, one.text) for one in cluster.read_events("pg") if one.uid == 0]
    assert commands == [("beta", "config apply amf.conf")]
    assert ("db", "alpha", "stop") in [(one.service, one.node, one.action) for one in cluster.read_events()]


@pytest.mark.tier("all")
def test_https_check_is_refused_only_while_a_node_runs_the_previous_release():
    cluster, text = make(), DB.replace("}", " check = https://localhost/\n}")
    cluster.node("gamma").is_previous_release = True
    outcome = apply(started(cluster), text)
    assert (outcome.result, outcome.nodes, files(cluster)) == (Result.REFUSED, (), [DB] * 3)
    assert "a node runs 2.1.0" in outcome.reasons[0]
    cluster.node("gamma").leave()
    cluster.settle([1, 2])
    cluster.pass_time(1)
    assert apply(cluster, text).result is Result.APPLIED
