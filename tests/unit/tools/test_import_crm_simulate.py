"""An import that is called exact places, promotes and orders resources as Pacemaker's scheduler does."""

import os
import re
from dataclasses import replace

import pytest

from aisexec_tools.importing.accounting import Result, Verdict
from aisexec_tools.importing.command import convert
from tests.conftest import variant
from tests.crm_simulate.compare import differences
from tests.crm_simulate.generate import NODES, Cib, generate
from tests.crm_simulate.ours import Ours, load
from tests.crm_simulate.outcome import Situation
from tests.crm_simulate.pacemaker import PROGRAM, Pacemaker

pytestmark = [
    pytest.mark.tier("test"),
    pytest.mark.skipif(not os.path.exists(PROGRAM), reason="needs pacemaker-cli-utils"),
]

AMF = """\
service db {
    agent = ocf:heartbeat:Stateful state=/run/dba
    standby = all
}
service web {
    agent = ocf:heartbeat:Dummy state=/run/weba
    agent = ocf:heartbeat:Dummy state=/run/webb
    agent = ocf:heartbeat:Dummy state=/run/webc
    with = db
    after = db
}
service dns {
    agent = ocf:heartbeat:Dummy state=/run/dns
    nodes = beta alpha
    failback = yes
}
service free {
    agent = ocf:heartbeat:Dummy state=/run/free
}
"""
SERVICES = {"dba": "db", "weba": "web", "webb": "web", "webc": "web", "dns": "dns", "free": "free"}
BY_HAND = Result(AMF, "", (), services=SERVICES)


@pytest.fixture
def known(tmp_path):
    """The CIB that AMF translates. Pacemaker would break its ties differently."""
    cib = Cib(NODES, {}, {})
    cib.resource("db", "promotable")
    cib.resource("web", "group")
    cib.resource("dns")
    cib.resource("free")
    cib.constraint("colocation", rsc="web", with_rsc="db", with_rsc_role="Promoted", score="INFINITY")
    cib.constraint("order", first="db", first_action="promote", then="web", then_action="start")
    cib.constraint("location", rsc="dns", node="beta", score="1")
    cib.constraint("location", rsc="dns", node="gamma", score="-INFINITY")
    (tmp_path / "cib.xml").write_text(cib.text())
    return tmp_path / "cib.xml"


@pytest.mark.tier("ci")
def test_ties_are_no_difference(known):
    assert differences(known, BY_HAND) == []


MISREADS = {
    "score of 1": ("beta alpha", "alpha beta", "up, Pacemaker runs dns on beta, and aisexec on alpha"),
    "ban": ("beta alpha", "beta gamma", "beta is lost, Pacemaker runs dns on alpha, and aisexec on gamma"),
    "failback": ("failback = yes", "", "beta returns, Pacemaker runs dns on beta, and aisexec on alpha"),
    "colocation": ("with = db", "nodes = beta", "Pacemaker runs weba on gamma, and aisexec on beta"),
    "role": ("standby = all", "copies = all", "Pacemaker promotes dba on .*, and aisexec on no node"),
    "replicas": ("standby = all", "standby = 1", "Pacemaker runs dba on alpha beta gamma, and"),
    "lost order": ("after = db", "", "only Pacemaker waits for 'promote dba' before 'start weba'"),
    "added order": ("failback = yes", "after = free", "only aisexec waits for 'start free' before"),
    "swapped steps": (r"weba(\n.*)webb", r"webb\1weba", "only Pacemaker waits for 'start weba' before"),
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("misread", MISREADS)
def test_planted_misread_is_noticed(known, misread):
    right, wrong, expected = MISREADS[misread]
    found = differences(known, replace(BY_HAND, amf=re.sub(right, wrong, AMF)))
    assert re.search(expected, "\n".join(found)), found


@pytest.mark.parametrize(
    ("seed", "warning"),
    [
        (6, "makes room for the one that gives way"),
        (148, "makes room for the one that gives way"),
        (464, "does not return to a preferred node"),
        (480, "a copy does not move"),
        (499, "Pacemaker may leave it stopped"),
    ],
)
def test_known_disagreement_is_reported(tmp_path, seed, warning):
    (tmp_path / "cib.xml").write_text(generate(seed))
    assert any(warning in one.reason for one in convert(str(tmp_path / "cib.xml")).remarks)


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("kind", "started"), [("Optional", {"one"}), ("Mandatory", {"one", "weba"})])
def test_move_of_an_address_restarts_a_clone_only_if_their_order_is_mandatory(tmp_path, kind, started):
    cib = Cib(NODES, {}, {})
    cib.resource("web", "clone")
    for address, node in (("one", "alpha"), ("two", "beta")):
        cib.resource(address)
        cib.constraint("location", rsc=address, node=node, score="100")
        if kind == "Optional":
            cib.constraint("colocation", rsc=address, with_rsc="web", score="INFINITY")
        cib.constraint("order", first=address, then="web", kind=kind)
    path = tmp_path / "cib.xml"
    path.write_text(cib.text())
    result = convert(str(path))
    assert any("order is left out" in remark.reason for remark in result.remarks) is (kind == "Optional")

    steps = {(service, 0): name for name, service in result.services.items()}
    ours = Ours(load(result.amf, NODES), NODES, steps)
    pacemaker = Pacemaker(path, tmp_path)
    healthy = Situation(frozenset(NODES))
    before = pacemaker.run(pacemaker.status(healthy, None))
    assert ours.change(healthy).placement == before.outcome.placement
    lost = Situation(healthy.online - {"alpha"})
    for outcome in (pacemaker.run(pacemaker.status(lost, before.status)).outcome, ours.change(lost)):
        assert {action.resource for action in outcome.done} == started


def test_new_name_of_a_property_overrides_the_old_one(tmp_path):
    cib = Cib(NODES, {"stonith-enabled": "true", "fencing-enabled": "false"}, {})
    cib.resource("web")
    (tmp_path / "cib.xml").write_text(cib.text())
    assert convert(str(tmp_path / "cib.xml")).verdict is Verdict.EXACT


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    "seeds",
    [range(12), *(variant(range(n, n + 25)) for n in range(100, 600, 25))],
    ids=lambda seeds: f"{seeds[0]}-{seeds[-1]}",
)
def test_exact_import_agrees_with_pacemaker(tmp_path, seeds):
    judged = {}
    for seed in seeds:
        path = tmp_path / f"{seed}.xml"
        path.write_text(generate(seed))
        result = convert(str(path))
        if result.verdict is Verdict.EXACT:
            judged[path] = differences(path, result)
    assert {path: found for path, found in judged.items() if found} == {}
    assert len(judged) >= len(seeds) // 8, "too few imports are exact for the comparison to mean anything"
