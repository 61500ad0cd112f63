"""The wording and the JSON form of next steps."""

import json
import shlex

import pytest

from aisexec_ipc.status.advice import (
    Act,
    Advice,
    Condition,
    Fact,
    act,
    aisctl,
    bring_back,
    confirm_off,
    repair_fence,
)
from aisexec_ipc.status.health import (
    ClusterHealth,
    DurableHealth,
    Health,
    NodeHealth,
    NodeState,
    Problem,
    ServiceHealth,
)

LOST = bring_back("n2") | confirm_off("n2")
RISK = " (if n2 is in fact running, services run twice and data can be lost)"


@pytest.mark.parametrize(
    ("advice", "text"),
    [
        (Advice(), ""),
        (bring_back("2"), "Bring node 2 back into the cluster."),
        (
            Advice(caution="Do not.") | LOST,
            "Do not. Bring n2 back into the cluster, or make sure that n2 is powered off and run:"
            " aisctl node confirm-off n2" + RISK,
        ),
        (
            Advice.of(act(Act.POWER_OFF, "n2"), *confirm_off("n2").steps),
            "Power n2 off, and run: aisctl node confirm-off n2" + RISK,
        ),
        (
            repair_fence("n2") | Advice.of(aisctl("a"), aisctl("b", on=["n1"]), act(Act.START, "n2")),
            "Repair the fence device of n2 or its settings, and run: aisctl node fence-test n2;"
            " or run: aisctl a; aisctl b (on n1); then start n2 or its daemon.",
        ),
    ],
)
def test_wording(advice, text):
    assert advice.text == text


@pytest.mark.parametrize("kind", [one for one in Act if one not in (Act.RUN, Act.LOOK)])
@pytest.mark.parametrize("fact", Fact)
def test_every_act_and_fact_has_a_wording(kind, fact):
    text = Advice.of(act(kind, "n2", subject="do x"), aisctl("y", given=Condition(fact, ("n2",)))).text
    assert text.endswith(", and run: aisctl y")
    assert "{" not in text


def test_names_in_commands_are_quoted():
    step = aisctl("node", "clear", "a b; $(reboot)")
    assert tuple(shlex.split(Advice.of(step).text.removeprefix("Run: "))) == step.argv


def cluster():
    return ClusterHealth(
        "demo",
        "n1",
        True,
        (NodeHealth("n2", 2, NodeState.LOST, advice=LOST),),
        (ServiceHealth("web", Health.FAILED, advice=LOST),),
        DurableHealth(Health.FAILED, advice=LOST),
        problems=(Problem("locks wait", "Locks wait for n2.", advice=LOST),),
    )


def test_released_fields_follow_from_the_advice_and_survive_json():
    health = ClusterHealth.from_json(json.loads(json.dumps(cluster().as_json())))
    assert health == cluster()
    for one in (*health.nodes, *health.services, health.durable, *health.problems):
        assert (one.advice, one.next_step, one.may_lose_data) == (LOST, LOST.text, True)


def test_text_is_kept_if_the_daemon_is_older_or_newer():
    document = cluster().as_json()
    del document["problems"], document["nodes"][0]["advice"]
    document["services"][0]["advice"]["alternatives"][0][0]["act"] = "of a later release"
    health = ClusterHealth.from_json(document)
    for one in (*health.nodes, *health.services):
        assert (one.advice, one.next_step, one.may_lose_data) == (Advice(), LOST.text, True)


def test_problem_degrades_a_cluster_without_services():
    health = ClusterHealth("demo", "n1", True, problems=cluster().problems)
    assert (health.state, health.summary) == (Health.DEGRADED, "locks wait")
