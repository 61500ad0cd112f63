"""Convert a Pacemaker configuration to amf.conf services."""

from __future__ import annotations

import math
from typing import Final

from .agents import FOR_PACEMAKER, step_of
from .fences import SECRET, corosync_lines
from .joining import join
from .pacemaker import TRUE, Colocation, Configuration, Managed, Order, Resource, score
from .placing import place
from .services import Draft, Service, Step

DRBD: Final = ("ocf:linbit:drbd", "ocf:heartbeat:drbd")

UNREMARKABLE: Final = frozenset(
    {"dc-version", "cluster-infrastructure", "cluster-name", "have-watchdog", "last-lrm-refresh",
     "expected-quorum-votes", "symmetric-cluster", "default-resource-stickiness", "cluster-recheck-interval",
     "stonith-action", "crmd-transition-delay", "dc-deadtime", "pe-input-series-max", "pe-error-series-max",
     "pe-warn-series-max", "start-failure-is-fatal"}
)  # fmt: skip
"""Cluster properties that can be dropped without a comment."""

NEEDLESS: Final = frozenset(
    {"clone-node-max", "interleave", "ordered", "notify", "promotable", "promoted-max", "promoted-node-max",
     "master-max", "master-node-max", "clone-max", "globally-unique", "target-role", "is-managed",
     "migration-threshold", "failure-timeout", "resource-stickiness", "maintenance"}
)  # fmt: skip
"""Meta attributes that are handled elsewhere or have no meaning without Pacemaker."""


PGSQL_NOTE: Final = "add 'prepare' so that an old primary rejoins automatically; see postgresql.md"

PROMOTED_MAX: Final = ("promoted-max", "master-max")
"""The meta attributes that give the number of promoted instances."""


class Translation:
    """Holds the state of one conversion."""

    def __init__(self, source: Configuration, title: str) -> None:
        self.source = source
        self.draft = Draft(title, nodes=source.nodes)
        self._by_name: dict[str, Service] = {}
        """The service for each name that a constraint may use."""
        self._about: dict[str, list[str]] = {}
        """The text of each general comment, with the names that it concerns."""
        self._without_service: set[str] = set()

    def note(self, text: str, name: str = "") -> None:
        """Add a general comment. Repeats are merged into one that lists all names."""
        names = self._about.setdefault(text, [])
        if name and name not in names:
            names.append(name)

    def run(self) -> Draft:
        """Convert all resources, constraints and properties, and return the draft."""
        devices = []
        for one in self.source.resources:
            fences = [member for member in one.members if member.agent.startswith("stonith:")]
            devices += fences
            if fences:
                self._without_service |= one.names
            else:
                self._add(one)
        self.source.resolve_tags()
        self._relate()
        self.draft.services = join(self.draft.services)
        self._properties()
        for text in self.source.rest:
            self.note(text)
        self.draft.corosync = list(corosync_lines(devices, self.source.nodes)) if devices else []
        self.draft.notes = [
            f"{text} ({', '.join(names)})" if names else text for text, names in self._about.items()
        ]
        return self.draft

    # Resources.

    def _add(self, one: Managed) -> None:
        members = [member for member in one.members if not _is_for_pacemaker(member)]
        for member in one.members:
            if member not in members:
                self.note(
                    "node health agents are not converted; give the address a 'check', such as "
                    "check = /usr/bin/ping -c1 -W1 GATEWAY", member.name,
                )  # fmt: skip
        if one.members and not members:
            self._without_service |= one.names
            return
        name = self.draft.free_name(one.name)
        service = Service(name)
        if name != one.name:
            service.notes.append(f"renamed from {one.name}, which is not a valid service name")
        self.draft.services.append(service)
        self._by_name |= dict.fromkeys(one.names, service)
        if one.unknown:
            service.left_out = f"it is {one.unknown}, which is not supported"
            service.steps = [Step("run", "COMMAND")]
            return
        self._steps(one, members, service)
        self._meta(one, members, service)
        preference = place(service, one, self.source)
        stickiness = self.source.properties.get("default-resource-stickiness", "0")
        stickiness = {**self.source.defaults, **one.meta}.get("resource-stickiness", stickiness)
        if preference > score(stickiness) and not one.is_clone:
            self.note(
                "does not fail back to its preferred node automatically; use aisexec-amf move SERVICE NODE",
                name,
            )

    def _steps(self, one: Managed, members: list[Resource], service: Service) -> None:
        if one.is_promotable and len(members) == 1 and members[0].agent in DRBD:
            disk = members[0].params.get("drbd_resource", "r0")
            step = Step("unit", f"drbd-promote@{disk}.service")
            step.notes.append(
                "start DRBD itself on its nodes with systemctl enable drbd; DRBD 9 does not need this step"
            )
            service.steps = [step]
            if any(one.meta.get(key, "1") not in ("0", "1") for key in PROMOTED_MAX):
                service.copies = "all"
            return
        promotable = one.is_promotable
        service.steps = [step_of(one_, is_clone=one.is_clone, is_promotable=promotable) for one_ in members]
        most = one.meta.get("clone-max", "")
        everywhere = not most.isdigit() or int(most) >= len(self.source.nodes) > 0
        if promotable:
            service.steps[-1].lines["standby"] = "all" if everywhere else str(max(0, int(most) - 1))
            if members[-1].agent.endswith(":pgsql"):
                service.notes.append(PGSQL_NOTE)
            if len(members) > 1:
                service.left_out = "promoting several resources together is not supported"
            promoted = next((one.meta[key] for key in PROMOTED_MAX if key in one.meta), "1")
            if promoted.isdigit() and int(promoted) > 1:
                all_are = int(promoted) >= len(self.source.nodes) > 0
                service.steps[-1].lines["promoted"] = "all" if all_are else promoted
                if everywhere:
                    del service.steps[-1].lines["standby"]
        elif one.is_clone:
            service.copies = "all" if everywhere else most
        for member, step in zip(members, service.steps, strict=True):
            if step.key in ("address", "mount") and member.operations:
                self.note("mounts and addresses use aisexec's default timeouts and intervals")
            if step.key == "agent" and any(SECRET.fullmatch(name) for name in member.params):
                self.note("this file contains passwords; make it readable only by root", service.name)
            self._operations(member)

    def _operations(self, member: Resource) -> None:
        for operation in member.operations:
            on_fail = operation.options.get("on-fail", "restart")
            if on_fail != "restart":
                text = f"on-fail={on_fail}: a failed step is always restarted, and then fails over"
                self.note(text, member.name)
            if operation.options.get("OCF_CHECK_LEVEL", "0") != "0":
                self.note("OCF_CHECK_LEVEL is not supported: there is only one kind of check", member.name)

    def _meta(self, one: Managed, members: list[Resource], service: Service) -> None:
        found = dict(self.source.defaults)
        for member in members:
            found |= member.meta
        found |= one.meta
        if found.get("target-role", "").lower() == "stopped":
            service.left_out = service.left_out or "it was disabled (target-role=Stopped)"
        is_managed = found.get("is-managed", "true").lower() in TRUE
        if not is_managed or found.get("maintenance", "").lower() in TRUE:
            text = "was unmanaged; 'aisexec-amf maintenance on' does this for all services of a node"
            self.note(text, service.name)
        for key in ("migration-threshold", "failure-timeout"):
            if key in found:
                self.note(
                    f"{key}={found[key]}: a failed step is restarted up to three times in a minute, then its"
                    " service up to twice in five minutes, then the service fails over", service.name,
                )  # fmt: skip
        if found.get("clone-node-max", "1") != "1":
            self.note("clone-node-max is not supported: at most one instance runs on a node", service.name)
        for key, value in found.items():
            if key not in NEEDLESS:
                self.note(f"{key}={value}", service.name)

    # Constraints.

    def _relate(self) -> None:
        for location in self.source.locations:
            if location.resource not in self._by_name and location.resource not in self._without_service:
                text = f"{location.resource} on {location.node}: {location.score:g}"
                self.note(f"skipped location constraint {text}: unknown resource")
        for colocation in self.source.colocations:
            pair = self._pair(colocation.resource, colocation.other, f"colocation {colocation.name}")
            if pair:
                self._colocate(colocation, *pair)
        for order in self.source.orders:
            pair = self._pair(order.then, order.first, f"order {order.name}")
            if pair:
                self._order(order, *pair)

    def _pair(self, one: str, other: str, what: str) -> tuple[Service, Service] | None:
        """Return the two services of a constraint, or None if they are the same or one is unknown."""
        found = self._by_name.get(one), self._by_name.get(other)
        if found[0] is None or found[1] is None:
            missing = one if found[0] is None else other
            if missing not in self._without_service:
                self.note(f"{what}: there is no resource {missing!r}")
            return None
        return None if found[0] is found[1] else (found[0], found[1])

    def _colocate(self, one: Colocation, service: Service, other: Service) -> None:
        names = f"{service.name} and {other.name}"
        if one.score == math.inf and one.other_role.lower() in ("slave", "unpromoted"):
            self.note(
                f"not converted: colocation of {service.name} with the unpromoted instances of {other.name}"
            )
        elif one.score == math.inf:
            service.beside += [other.name] if other.name not in service.beside else []
        elif one.score == -math.inf:
            self.note(f"{names} were kept on different nodes; give them different first nodes in 'nodes'")
        elif one.score > 0 and one.other_role.lower() in ("master", "promoted"):
            # Treat it as mandatory: this is typically the address at which clients find the primary.
            service.beside += [other.name] if other.name not in service.beside else []
            self.note(f"{service.name} always runs where {other.name} is active (score {one.score:g})")
        elif one.score:
            how = "the same node" if one.score > 0 else "different nodes"
            self.note(
                f"{names} preferred {how} (score {one.score:g}); only mandatory colocation ('with') is"
                " supported"
            )

    def _order(self, one: Order, service: Service, other: Service) -> None:
        if one.kind != "mandatory":
            self.note(
                f"{service.name} was started after {other.name} if both were starting ({one.kind}); only"
                " mandatory ordering ('after') is supported"
            )
        elif one.actions[0] not in ("start", "promote"):
            self.note(
                f"order {one.name}: {one.actions[0]} {other.name}, then {one.actions[1]} {service.name}"
            )
        elif other.name not in service.behind:
            service.behind.append(other.name)

    def _properties(self) -> None:
        found = self.source.properties
        policy = found.get("no-quorum-policy", "stop")
        if policy != "stop":
            self.note(
                f"no-quorum-policy={policy}: a partition without quorum always stops its services; for two"
                " servers write 'two_node: 1' in section quorum of corosync.conf"
            )
        if found.get("stonith-enabled", found.get("fencing-enabled", "true")).lower() not in TRUE:
            self.note(
                "stonith-enabled=false: without fencing, services fail over when a lost node's lease expires"
            )
        if found.get("maintenance-mode", "").lower() in TRUE:
            self.note("maintenance-mode=true: run 'aisexec-amf maintenance on'")
        if self.source.standby:
            self.note("nodes on standby: run 'aisexec-amf lock NODE'", " ".join(self.source.standby))
        handled = UNREMARKABLE | {
            "no-quorum-policy",
            "stonith-enabled",
            "fencing-enabled",
            "maintenance-mode",
        }
        if rest := [f"{name}={value}" for name, value in found.items() if name not in handled]:
            self.note(f"cluster options: {' '.join(rest)}")


def _is_for_pacemaker(member: Resource) -> bool:
    return member.agent.startswith("ocf:") and member.agent.rpartition(":")[2] in FOR_PACEMAKER
