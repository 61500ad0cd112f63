"""Decides whether an import does the same as Pacemaker.

The events are the start of all nodes, and the loss and return of each node. Quorum is kept, and every
replica has the same promotion score. "The same" means that after each event:

* Each resource runs, and is promoted, on the same nodes. If Pacemaker's scores for several nodes are equal,
  each of these nodes is right: Pacemaker is then denied the others, and everything else must still agree.
  A difference of 1 is no tie.
* Each start and promotion waits for the same other actions. Waiting for a clone means waiting for at least
  one of its copies, although Pacemaker may wait for all that are starting.

The inputs must not be newer than the installed crm_simulate.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from xml.etree.ElementTree import Element

from aisexec.config.types.cluster import Cluster, Component
from aisexec_tools.importing.accounting import Result
from tests.crm_simulate.ours import Ours, Steps, load
from tests.crm_simulate.outcome import PROMOTE, START, Action, Outcome, Placement, Situation
from tests.crm_simulate.pacemaker import Ban, Pacemaker, Run

NOWHERE: frozenset[str] = frozenset()


def differences(cib: Path, result: Result) -> list[str]:
    """Return the differences after the first event that shows any. Raise RejectedError.

    The first event is the start of all nodes.
    """
    with TemporaryDirectory() as directory:
        pacemaker = Pacemaker(cib, Path(directory))
        nodes, cluster = pacemaker.nodes, load(result.amf, pacemaker.nodes)
        healthy = Situation(frozenset(nodes))
        first = pacemaker.run(pacemaker.status(healthy, None))
        steps = _match_steps(pacemaker.resources, first.outcome, cluster, result.services)
        started = Ours(cluster, nodes, steps)
        found, all_up = _compare(pacemaker, started, healthy, None, first)
        if found:
            return [f"with all nodes up, {text}" for text in found]
        for failure, failed, repair in _failures(pacemaker, healthy):
            ours, status = started.copy(), all_up
            for event, situation in ((failure, failed), (repair, healthy)):
                found, status = _compare(pacemaker, ours, situation, status)
                if found:
                    return [f"when {event}, {text}" for text in found]
    return []


def _failures(pacemaker: Pacemaker, healthy: Situation) -> Iterator[tuple[str, Situation, str]]:
    """Yield each failure of one node, with the situation that it leads to and the words for its repair."""
    for node in pacemaker.nodes:
        if len(pacemaker.nodes) > 1:
            yield f"{node} is lost", Situation(healthy.online - {node}), f"{node} returns"
        if pacemaker.has_node_checks:
            unfit = healthy._replace(unfit=frozenset({node}))
            yield f"the checks of {node} fail", unfit, f"the checks of {node} pass again"


def _compare(
    pacemaker: Pacemaker, ours: Ours, situation: Situation, before: Element | None, run: Run | None = None
) -> tuple[list[str], Element]:
    """Return the differences after one event, and Pacemaker's new status."""
    mine, status = ours.change(situation), pacemaker.status(situation, before)
    first = last = _follow_ties(pacemaker, status, mine.placement, run or pacemaker.run(status))
    if last.outcome.placement != mine.placement:
        # Pacemaker reads a replica's promotion score only after a transition has probed its node.
        last = _follow_ties(pacemaker, last.status, mine.placement, pacemaker.run(last.status))
    found = list(_misplaced(last.outcome.placement, mine.placement)) or list(_misordered(first.outcome, mine))
    return found, last.status


def _follow_ties(pacemaker: Pacemaker, status: Element, mine: Placement, run: Run) -> Run:
    """Repeat a transition until no difference is due to a tie."""
    bans: list[Ban] = []
    while more := [ban for ban in _break_tie(run, mine) if ban not in bans]:
        bans += more
        run = pacemaker.run(status, bans)
    return run


def _break_tie(run: Run, mine: Placement) -> list[Ban]:
    """Return the bans that settle Pacemaker's first different choice our way, if its scores were equal.

    Later choices depend on that one, so they are judged only after Pacemaker has run again.
    """
    for action, scores in run.choices:
        there, here = run.outcome.placement.get(action, NOWHERE), mine.get(action, NOWHERE)
        if there == here or len(there) != len(here):
            continue  # a resource that stays stopped may be the result of a later tie
        # A start is chosen for each instance, and the promotions of all instances in one choice.
        best = max(scores.values())
        taken = [scores[node] for node in there - here if node in scores]
        if not taken or (action.verb == START and best not in taken):
            continue
        level = best if action.verb == START else max(taken)
        tied = {node for node, score in scores.items() if score == level}
        return [Ban(action, node) for node in sorted(tied - here)] if tied & (here - there) else []
    return []


def _misplaced(theirs: Placement, mine: Placement) -> Iterator[str]:
    for action in sorted(theirs.keys() | mine.keys()):
        there, here = (" ".join(sorted(one.get(action, ()))) or "no node" for one in (theirs, mine))
        if there != here:
            verb = "runs" if action.verb == START else "promotes"
            yield f"Pacemaker {verb} {action.resource} on {there}, and aisexec on {here}"


def _misordered(theirs: Outcome, mine: Outcome) -> Iterator[str]:
    shared = theirs.done.keys() & mine.done.keys()
    # Nothing needs to wait for a resource of which a copy has been running all along.
    new = {one for one in shared if theirs.done[one] >= theirs.placement.get(one, NOWHERE)}
    new = {one for one in new if mine.done[one] >= mine.placement.get(one, NOWHERE)}
    replicas = [Action(one.resource, START) for one in mine.placement if one.verb == PROMOTE]
    for first, then in sorted(theirs.waits ^ mine.waits):
        if first not in new or then not in shared or first == then:
            continue
        if (first, then) in theirs.waits:
            yield f"only Pacemaker waits for '{first}' before '{then}'"
        # A real agent sets its promotion score once it has started, but crm_simulate has it from the outset.
        elif not any(
            (one == first or (first, one) in theirs.waits) and (one, then) in mine.waits for one in replicas
        ):
            yield f"only aisexec waits for '{first}' before '{then}'"


def _match_steps(
    resources: Mapping[str, Mapping[str, str]], start: Outcome, cluster: Cluster, services: Mapping[str, str]
) -> Steps:
    """Find each resource's step in its service by what the step runs, so that swapped steps show.

    Steps that run exactly the same are interchangeable, and are matched in Pacemaker's start order.
    """
    later = Counter(then.resource for _, then in start.waits if then.verb == START)
    components: dict[str, Sequence[Component]] = {
        group.label: cluster.units[group.units[0]].components for group in cluster.groups
    }
    pairs = sorted(
        (-_likeness(parameters, component), later[name], position, name)
        for name, parameters in resources.items()
        for position, component in enumerate(components.get(services.get(name, ""), ()))
    )
    steps: dict[tuple[str, int], str] = {}
    for _, _, position, name in pairs:
        if name not in steps.values():
            steps.setdefault((services[name], position), name)
    return steps


def _likeness(parameters: Mapping[str, str], component: Component) -> int:
    words = {component.address.partition("/")[0], *component.mount, *component.instantiate}
    words |= {word.rpartition("/")[2].removesuffix(".service") for word in component.instantiate}
    variables = dict(component.env)
    return sum(
        value in words - {""} or variables.get(f"OCF_RESKEY_{name}") == value
        for name, value in parameters.items()
    )
