"""Convert location constraints and stickiness to `nodes`, `failback` and `node_checks`."""

from __future__ import annotations

from collections.abc import Mapping

from aisexec.config.types.agents import known_agent
from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.translation import values
from aisexec_tools.importing.translation.cluster import Cluster
from aisexec_tools.importing.translation.constraints import Constraints
from aisexec_tools.importing.translation.node_checks import NodeChecks
from aisexec_tools.importing.translation.relations import Relations
from aisexec_tools.importing.translation.resources import Kind, Reference, Resource, Resources
from aisexec_tools.importing.translation.rules import Rule, read_rule
from aisexec_tools.importing.translation.settings import claim, parsed
from aisexec_tools.importing.translation.steps import Primitive
from aisexec_tools.importing.translation.values import INFINITY, add_scores

Scores = dict[str, int]


class Locations:
    """Collects each resource's scores, and writes its placement."""

    def __init__(
        self, cluster: Cluster, resources: Resources, constraints: Constraints, relations: Relations
    ) -> None:
        self._cluster = cluster
        self._resources = resources
        self._relations = relations
        self._checks = NodeChecks(cluster, [one for one in resources.all if one.kind is Kind.NODE_CHECK])
        self._scores: dict[Resource, Scores] = {one: {} for one in resources.all}
        self._admitted: dict[Primitive, set[str]] = {}
        """The nodes that a constraint names for each primitive. An opt-in cluster allows only those."""
        for element in cluster.children("constraints", "rsc_location"):
            self._read(element, constraints.subjects(element))
        self._leaders: dict[Resource, list[Resource]] = {}
        for primary, followers in relations.followers.items():
            for follower in followers:
                self._leaders.setdefault(follower, []).append(primary)
        for resource in resources.all:
            if resource.head is not None:
                self._place(resource)
                self._report_colocations(resource)
        self._report_separations()

    def _read(self, element: Element, subjects: list[Reference]) -> None:
        claim(element)
        if element.take("resource-discovery", "always") != "always":
            element.differ(
                "aisexec looks for the resource on exactly the nodes of its service", "resource-discovery"
            )
        role = parsed(element, "role", values.role, "started")
        for one in element.all("resource_set"):
            if parsed(one, "role", values.role, "started") == "promoted":
                one.refuse("write a constraint of its own for each promoted resource", "role")
        if "node" in element.attributes:
            node = element.take("node")
            if "score" not in element.attributes:
                element.refuse("it has no score")
            self._apply(element, subjects, role, {node: parsed(element, "score", values.score, 0)})
        elif not any(element.all("rule")):
            element.refuse("it has neither a node nor a rule")
        for one in element.all("rule"):
            source = self._cluster.sets.resolve(one)
            self._read_rule(source, read_rule(source), subjects, parsed(source, "role", values.role, role))

    def _read_rule(self, element: Element, rule: Rule, subjects: list[Reference], role: str) -> None:
        by_attribute = element.take("score-attribute")
        score = parsed(element, "score", values.score, 0)
        names = rule.attributes() | ({by_attribute} if by_attribute else set())
        only = next(iter(names)) if len(names) == 1 else ""
        nodes = self._cluster.nodes
        permanent = {name for name in names if any(name in one for one in nodes.values())}
        if only in self._checks.probes or only.startswith("master-"):
            if any(one.resource.head is None for one in subjects):
                element.refuse("only a service can follow an attribute that changes")
            elif only in self._checks.probes:
                self._add_checks(element, rule, subjects, only, None if by_attribute else score)
            else:
                self._follow_primary(element, rule, subjects, only, score)
        elif unknown := names - permanent - {"#uname", "#id", "#kind"}:
            element.refuse(f"the value of {min(unknown)[:64]} is known only while Pacemaker runs")
        elif not nodes:
            element.refuse("the input lists no nodes; export the whole CIB")
        else:
            if permanent:
                element.differ("the rule is evaluated once, with the node attributes of this file")
            scores = {}
            for node, settings in nodes.items():
                known = {name: settings.peek(name) for name in permanent if name in settings}
                known |= {"#uname": node, "#id": self._cluster.node_ids[node], "#kind": "cluster"}
                if rule.holds(known):
                    own = (values.score(known[by_attribute]) or 0) if by_attribute in known else -INFINITY
                    scores[node] = own if by_attribute else score
            self._apply(element, subjects, role, scores)

    def _add_checks(
        self, element: Element, rule: Rule, subjects: list[Reference], name: str, score: int | None
    ) -> None:
        for check in self._checks.checks(element, rule, name, score) if score != 0 else ():
            for resource, _ in subjects:
                assert resource.head is not None
                resource.head.relate("node_checks", check)
                if resource.is_promotable:
                    element.differ("where the check fails, a replica keeps running but is not promoted")

    def _follow_primary(
        self, element: Element, rule: Rule, subjects: list[Reference], name: str, score: int
    ) -> None:
        """Convert a rule that selects the node whose promotion score is that of the primary."""
        primary = self._resources.by_name.get(name.removeprefix("master-"))
        known = known_agent(primary.primitives[0].type).usual_scores if primary and primary.primitives else ()
        passes = [rule.holds({name: value}) == (score > 0) for value in (*known, "0")]
        if (
            primary is None
            or not primary.resource.is_promotable
            or not score
            or passes != [True, False, False]
        ):
            element.refuse("the import cannot tell whether this promotion score means the primary")
            return
        element.differ("the service runs only beside the primary, and nowhere if there is none")
        for resource, _ in subjects:
            assert resource.head is not None
            resource.head.relate("with", primary.service(-1))
            self._relations.follow(resource, primary.resource, has_influence=False)

    def _apply(
        self, element: Element, subjects: list[Reference], role: str, scores: Mapping[str, int]
    ) -> None:
        for resource, primitives in subjects:
            if resource.kind is Kind.FENCE_DEVICE:
                element.differ("every node can use every fence device")
                continue
            if resource.kind is Kind.NODE_CHECK and min(scores.values(), default=0) < 0:
                element.refuse("a node check runs on all nodes of its services")
            elif not self._cluster.nodes:
                element.refuse("the input lists no nodes; export the whole CIB")
            elif not scores.keys() <= self._cluster.nodes.keys():
                element.differ("the input lists no such node, so the service does not run there")
            if role == "promoted":
                if not resource.is_promotable or min(scores.values(), default=0) < 0:
                    element.refuse("a node that runs a replica can also be promoted")
                    continue
                element.differ("the agent's promotion scores count first, and then the order of 'nodes'")
            total = self._scores[resource]
            for node, score in scores.items():
                total[node] = add_scores(total.get(node, 0), score)
            for primitive in primitives if role != "promoted" else ():
                self._admitted.setdefault(primitive, set()).update(scores)

    def _allowed(self, resource: Resource) -> list[str]:
        cluster, scores = self._cluster, self._scores[resource]
        return [
            node
            for node in cluster.nodes
            if node not in cluster.standby
            and scores.get(node, 0) >= 0
            and (
                cluster.is_symmetric
                or all(node in self._admitted.get(one, ()) for one in resource.primitives)
            )
        ]

    def _team(self, resource: Resource) -> list[Resource]:
        """Return a resource and all whose preferences count for it, because they must run with it."""
        team = {resource: None}
        pending = [resource]
        while pending:
            for follower, has_influence in self._relations.followers.get(pending.pop(), {}).items():
                if has_influence and follower.is_enabled and follower not in team:
                    team[follower] = None
                    pending.append(follower)
        return list(team)

    def _report_colocations(self, resource: Resource) -> None:
        """Report the uses of `with` for which Pacemaker chooses other nodes."""
        leaders = {one for one in self._leaders.get(resource, ()) if not _runs_everywhere(one)}
        if sum(leaders.isdisjoint(self._leaders.get(one, ())) for one in leaders) > 1:
            resource.element.differ(
                "aisexec brings the services that it runs with onto one node; Pacemaker may leave it stopped"
            )
        has_choice = resource.clone is not None and not _runs_everywhere(resource, or_replicas=True)
        if has_choice and any(map(self._has_preferences, self._team(resource)[1:])):
            resource.element.differ("a copy does not move for the sake of a service that runs with it")

    def _report_separations(self) -> None:
        """Report each `apart` that competes with node preferences, which Pacemaker weighs differently."""
        contested = {one for one in self._resources.all if self._has_preferences(one)}
        pairs = [
            (one.dependent.reference.resource, one.primary.reference.resource)
            for one in self._relations.separations
        ]
        neighbours = {one: list(self._leaders.get(one, ())) for one in self._resources.all}
        for primary, followers in self._relations.followers.items():
            neighbours[primary] += followers
        for dependent, primary in pairs:
            neighbours[dependent].append(primary)
            neighbours[primary].append(dependent)
        pending = list(contested)
        while pending:
            reached = set(neighbours[pending.pop()]) - contested
            contested |= reached
            pending += reached
        for one, (dependent, _) in zip(self._relations.separations, pairs, strict=True):
            if dependent in contested:
                one.element.differ(
                    "the services stay apart, but aisexec may choose other nodes: it makes room for the one"
                    " that gives way, whatever the scores and the stickiness"
                )

    def _has_preferences(self, resource: Resource) -> bool:
        """Return True if the nodes are not all equally good for a resource."""
        if resource.head is None:
            return False
        scores, allowed = self._scores[resource], self._allowed(resource)
        is_ranked = len({scores.get(node, 0) for node in allowed}) > 1
        has_checks = bool(resource.head.related["node_checks"])
        return is_ranked or has_checks or len(allowed) < len(self._cluster.nodes)

    def _place(self, resource: Resource) -> None:
        head, allowed = resource.head, self._allowed(resource)
        assert head is not None
        if not allowed and (self._cluster.nodes or not self._cluster.is_symmetric):
            resource.element.refuse("no node may run it")
            return
        is_led = any(one.clone is None or one.is_promotable for one in self._leaders.get(resource, ()))
        scores, stickiness = dict.fromkeys(allowed, 0), 0
        for member in () if is_led else self._team(resource):
            stickiness = add_scores(stickiness, member.stickiness)
            usable = self._allowed(member)
            for node in allowed:
                own = self._scores[member].get(node, 0) if node in usable else -INFINITY
                scores[node] = add_scores(scores[node], own)
        levels = sorted({score for score in scores.values() if score >= 0})
        is_ranked = len(set(scores.values())) > 1
        names_strangers = not self._scores[resource].keys() <= self._cluster.nodes.keys()
        if allowed and (
            is_ranked
            or names_strangers
            or len(allowed) < len(self._cluster.nodes)
            or not self._cluster.is_symmetric
        ):
            line = ("nodes", " ".join(sorted(allowed, key=lambda node: (-scores[node], node))))
            for block in dict.fromkeys(resource.services.values()):
                block.lines.append(line)
        if resource.is_promotable:
            stickiness = 0  # Pacemaker may promote on a preferred node whatever the stickiness.
        returns = {high > add_scores(low, stickiness) for low in levels for high in levels if high > low}
        if True not in returns or ("copies", "all") in head.lines:
            return
        if resource.clone is not None:
            resource.element.differ("a copy or primary does not return to a preferred node by itself")
            return
        head.lines.append(("failback", "yes"))
        if False in returns:
            resource.element.differ(
                "it returns to every better node, although its stickiness outweighed some"
            )


def _runs_everywhere(resource: Resource, *, or_replicas: bool = False) -> bool:
    lines = resource.head.lines if resource.head is not None else []
    return ("copies", "all") in lines or (or_replicas and ("standby", "all") in lines)
