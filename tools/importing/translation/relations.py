"""Convert colocations and orders to `with`, `apart`, `prefer_apart` and `after`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec_tools.importing.translation import values
from aisexec_tools.importing.translation.cluster import Cluster
from aisexec_tools.importing.translation.constraints import Colocation, Constraints, End, Order
from aisexec_tools.importing.translation.draft import Block
from aisexec_tools.importing.translation.resources import Kind, Reference, Resource
from aisexec_tools.importing.translation.settings import parsed

INVERSE: Final = {"stop": "start", "demote": "promote"}

NO_RESTART: Final = (
    "the later service keeps running when the earlier one fails and restarts in place; to restart both,"
    " make them steps of one service, as a group does"
)
NO_ORDER: Final = (
    "the optional order is left out, because 'after' would restart all copies whenever the earlier service"
    " moves; the copies must be able to start without it"
)


class Relations:
    """Writes the relations between services."""

    def __init__(self, cluster: Cluster, constraints: Constraints) -> None:
        self._cluster = cluster
        self.followers: dict[Resource, dict[Resource, bool]] = {}
        """The resources that run with each resource, and whether they have a say in its placement."""
        self.separations: list[Colocation] = []
        """The colocations that have become `apart`."""
        self._beside_checks: list[tuple[Resource, Resource]] = []
        """Each service that must run with a resource that has become a node check, and that resource."""
        merged = self._merge_addresses(constraints)
        for colocation in constraints.colocations:
            if colocation.dependent.reference.resource not in merged:
                self._colocate(colocation)
        orders = [
            constraint
            for constraint in constraints.orders
            if constraint.then.reference.resource not in merged
        ]
        # An order of stops alone is kept only if an order of starts implies it, so those come first.
        for order in sorted(
            orders, key=lambda constraint: constraint.first.state in INVERSE and not constraint.is_symmetrical
        ):
            self._order(order)

    def follow(self, resource: Resource, primary: Resource, *, has_influence: bool) -> None:
        followers = self.followers.setdefault(primary, {})
        followers[resource] = followers.get(resource, False) or has_influence

    def require_checks_everywhere(self) -> None:
        """Comment out a service that runs with a node check, if that check does not run on all nodes."""
        for service, check in self._beside_checks:
            service.inputs += check.inputs

    def mark_optional(self) -> None:
        """Write `optional` for the services that have no say in the placement of any service."""
        influence: dict[Resource, set[bool]] = {}
        for followers in self.followers.values():
            for resource, has_influence in followers.items():
                influence.setdefault(resource, set()).add(has_influence)
        for resource, found in influence.items():
            if found == {False} and resource.head is not None:
                resource.head.lines.append(("optional", "yes"))
            elif False in found:
                resource.element.differ("it can move every service that it runs with, whatever the influence")

    def count_copies(self) -> None:
        """Write a number for `copies = all` beside several primaries, because amf.conf rejects `all` there.

        The meaning stays the same only if there is a primary for every node of the service.
        """
        blocks = self._cluster.draft.blocks
        users: dict[Block, list[Block]] = {}
        for block in blocks:
            for other in block.related["with"]:
                users.setdefault(other, []).append(block)
        pending = [block for block in blocks if ("promoted", "all") in block.lines]
        while pending:
            leader = pending.pop()
            for block in users.get(leader, ()):
                count = self._node_count(block)
                if ("copies", "all") in block.lines and count <= self._node_count(leader):
                    block.lines[block.lines.index(("copies", "all"))] = ("copies", str(count))
                    pending.append(block)

    def _node_count(self, block: Block) -> int:
        return len(dict(block.lines).get("nodes", "").split() or self._cluster.nodes)

    def _merge_addresses(self, constraints: Constraints) -> set[Resource]:
        """Move each address that must outlast a demotion, as with PAF, into the promoted service.

        Only there is an address added after the promotion and removed after the demotion.
        """
        merged, tried = set(), set()
        for order in constraints.orders:
            database, address = order.first.reference.resource, order.then.reference.resource
            if (order.first.state, order.then.state, order.is_symmetrical) != ("demote", "stop", False):
                continue
            if address in tried or not (address.head and database.head and database.is_promotable):
                continue
            tried.add(address)
            colocations = [
                colocation
                for colocation in constraints.colocations
                if _names(address, colocation.dependent, colocation.primary)
            ]
            orders = [
                constraint
                for constraint in constraints.orders
                if _names(address, constraint.first, constraint.then)
            ]
            own = {
                address.element,
                *(colocation.element for colocation in colocations),
                *(constraint.element for constraint in orders),
            }
            ties = {
                (colocation.primary.reference.resource, colocation.primary.state, colocation.score)
                for colocation in colocations
            }
            steps = {
                (
                    constraint.first.reference.resource,
                    constraint.first.state,
                    constraint.then.state,
                    constraint.is_symmetrical,
                )
                for constraint in orders
            }
            if (
                ties == {(database, "promoted", values.INFINITY)}
                and steps <= {(database, "promote", "start", False), (database, "demote", "stop", False)}
                and set(address.inputs) <= own
                and {key for key, _ in address.head.lines} <= {"address", "start"}
            ):
                if len(address.head.lines) > len(address.primitives):
                    address.element.differ("the built-in address step uses its own timeouts and checks")
                database.head.lines += [line for line in address.head.lines if line[0] == "address"]
                database.inputs += address.inputs
                self._cluster.draft.blocks.remove(address.head)
                address.services = dict.fromkeys(address.services, database.head)
                address.head = None
                merged.add(address)
        return merged

    def _colocate(self, colocation: Colocation) -> None:
        element, (dependent, role), (primary, primary_role) = (
            colocation.element,
            colocation.dependent,
            colocation.primary,
        )
        has_influence = parsed(element, "influence", values.boolean, dependent.resource.is_critical)
        if not colocation.score:
            return
        if dependent.resource.kind is Kind.FENCE_DEVICE:
            element.differ("every node can use every fence device")
            return
        is_beside_check = primary.resource.kind is Kind.NODE_CHECK and primary_role == "started"
        if (
            is_beside_check
            and colocation.score > 0
            and self._cluster.is_symmetric
            and dependent.resource.head
        ):
            self._beside_checks.append((dependent.resource, primary.resource))  # every node satisfies it
            return
        if not _are_services([colocation.dependent, colocation.primary]):
            element.refuse("fence devices and node checks are not placed")
            return
        if dependent.resource is primary.resource:
            if colocation.score < 0:
                element.refuse("the steps of a service run on one node")
            return
        for end in (colocation.dependent, colocation.primary):
            if end.state not in ("started", *(("promoted",) if end.reference.resource.is_promotable else ())):
                element.refuse(f"a service cannot be placed by the role {end.state} of this resource")
                return
        head = dependent.resource.head
        assert head is not None
        is_any_replica = primary.resource.is_promotable and primary_role == "started"
        if dependent.resource.is_promotable:
            element.differ("aisexec places the primary and the replicas of a service by its own rules")
            if role == "started":
                element.refuse("replicas cannot be placed relative to another service")
        if colocation.score < 0:
            if is_any_replica:
                element.refuse("a service can avoid a primary, but not its replicas")
            head.relate(
                "apart" if colocation.score == -values.INFINITY else "prefer_apart", primary.service(0)
            )
            if colocation.score == -values.INFINITY:
                self.separations.append(colocation)
            else:
                element.differ(
                    "the services share a node only if no other is usable, whatever the other scores"
                )
            return
        if colocation.score < values.INFINITY and primary_role != "promoted":
            element.refuse("aisexec has no preference for sharing a node; 'with' is mandatory")
        elif colocation.score < values.INFINITY:
            element.differ("the service runs only beside the primary, and nowhere if there is none")
        elif is_any_replica:
            element.differ("the service runs beside the primary, and not beside any replica")
        head.relate("with", primary.service(-1))
        self.follow(dependent.resource, primary.resource, has_influence=has_influence)

    def _order(self, order: Order) -> None:
        element, first, then = order.element, order.first, order.then
        if not _are_services([first, then]):
            if then.reference.resource.kind is Kind.SERVICE and first.state == then.state == "start":
                element.differ("fence devices and node checks are not started, so no service waits for that")
            else:
                element.refuse("fence devices and node checks are not ordered")
            return
        if order.kind == "serialize" or (first.state in INVERSE) != (then.state in INVERSE):
            element.refuse("aisexec orders only starts, and stops in the reverse order")
            return
        is_stop = first.state in INVERSE
        if is_stop:
            first, then = End(then.reference, INVERSE[then.state]), End(first.reference, INVERSE[first.state])
        if any(end.state == "promote" and not end.reference.resource.is_promotable for end in (first, then)):
            element.refuse("the resource is not promotable")
            return
        needed, service = first.reference.service(-1), then.reference.service(0)
        if first.reference.resource is then.reference.resource:
            if not _is_in_order(first, then):
                element.refuse("it contradicts the order of the group")
            return
        if order.kind == "optional" and _would_stop_all_copies(first, then):
            element.differ(NO_ORDER)
            return
        if is_stop and not order.is_symmetrical:
            if needed not in service.related["after"]:
                element.refuse("aisexec cannot order stops without ordering the starts")
            return
        service.relate("after", needed)
        if _passes_restart_on(order) and then.state == "start":
            service.relate("restart_with", needed)
        for reason in _order_differences(order, first, then):
            element.differ(reason)


def _would_stop_all_copies(first: End, then: End) -> bool:
    """Return True if `after` would make all copies of a clone depend on what runs on one node."""
    needed = first.reference.resource
    return then.reference.resource.clone is not None and (needed.clone is None or needed.is_promotable)


def _passes_restart_on(order: Order) -> bool:
    """Return True if Pacemaker repeats the later action when it repeats the earlier one."""
    return order.kind != "optional" and order.is_symmetrical


def _order_differences(order: Order, first: End, then: End) -> list[str]:
    before, after = first.reference.resource, then.reference.resource
    is_partial = not (_is_at_edge(first.reference, -1) and _is_at_edge(then.reference, 0))
    found = (
        (
            order.kind == "optional",
            "the order is mandatory: the later service does not run without the earlier, and restarts when"
            " that moves",
        ),
        (
            order.first.state in INVERSE,
            "the service that stops first does not run without the other, although Pacemaker may start it",
        ),
        (_passes_restart_on(order) and (first.state, then.state) == ("start", "promote"), NO_RESTART),
        (not order.is_symmetrical, "the services also stop in the reverse order"),
        (before.is_promotable and first.state == "start", "the later service also waits for the promotion"),
        (
            then.state == "promote",
            "the order applies to the later service as a whole, not only to its promotion",
        ),
        (is_partial, "the order applies to the whole service, not only to this step"),
        (
            before.clone is not None and after.clone is not None,
            "the copies do not wait for each other as interleave says",
        ),
    )
    return [reason for applies, reason in found if applies]


def _is_at_edge(reference: Reference, place: int) -> bool:
    """Return True if a reference's first (0) or last (-1) primitive has that place in its service, too."""
    service = reference.service(place)
    steps = [primitive for primitive, block in reference.resource.services.items() if block is service]
    return not steps or steps[place] is reference.primitives[place]


def _is_in_order(first: End, then: End) -> bool:
    primitives = first.reference.resource.primitives
    if (first.state, then.state) == ("start", "promote") or not (
        first.reference.primitives and then.reference.primitives
    ):
        return True
    return primitives.index(first.reference.primitives[-1]) < primitives.index(then.reference.primitives[0])


def _names(resource: Resource, *ends: End) -> bool:
    return any(end.reference.resource is resource for end in ends)


def _are_services(ends: Sequence[End]) -> bool:
    return all(end.reference.resource.kind is Kind.SERVICE for end in ends)
