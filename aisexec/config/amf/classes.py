"""Parse the `safAmfCluster = NAME {` syntax of OpenAIS 0.80 to 1.1.4. Every attribute has a default.

A component attribute may also be set on a unit, group or application, and is inherited by all components in
it.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Iterable, Mapping
from dataclasses import replace

from aisexec.config.amf.attributes import (
    CAPABILITIES,
    CATEGORIES,
    CLASS_ATTRIBUTES,
    COMMANDS,
    DEFAULT_TIMES,
    MODELS,
    TIMES,
    WITHOUT_EFFECT,
)
from aisexec.config.amf.building import Builder, capability, suggest
from aisexec.config.amf.grammar import Block, Item
from aisexec.config.problems import Where
from aisexec.config.types.cluster import (
    ALL,
    COMPONENT_RESTARTS,
    REPAIRS,
    UNIT_RESTARTS,
    Allowance,
    Check,
    Component,
    Group,
    Instance,
    Kind,
    Part,
    Recovery,
    Redundancy,
    Times,
    Unit,
)
from aisexec_ipc.structure import NamedTuple


class Scope(NamedTuple):
    """The attributes that apply to a component: its own first, then those of the enclosing blocks."""

    items: ChainMap[str, Item]
    blocks: tuple[Block, ...]

    def below(self, block: Block) -> Scope:
        """Return the scope of a nested block."""
        items = {item.key: item for item in block.items}
        return Scope(self.items.new_child(items), (block, *self.blocks))


def add_cluster(block: Block, builder: Builder) -> dict[str, float]:
    """Add everything in a safAmfCluster block to the builder, and return the cluster-wide settings."""
    reader = _Reader(builder)
    reader.check(block)
    for node in block.named("safAmfNode"):
        reader.node(node)
    for application in block.named("safApp"):
        reader.application(application)
    startup = reader.seconds(_items(block), "saAmfClusterStartupTimeout", 0.0)
    return {"startup": startup or 5.0}


def _items(block: Block) -> dict[str, Item]:
    return {item.key: item for item in block.items}


class _Reader:
    def __init__(self, builder: Builder) -> None:
        self._builder = builder
        self._problems = builder.problems
        self._hosts: dict[str, str] = {}

    # Value parsers.

    def check(self, block: Block) -> None:
        """Report attributes that the block's class does not have, or that have no effect."""
        known = CLASS_ATTRIBUTES.get(block.word, frozenset())
        for item in block.items:
            if item.key not in known:
                self._builder.unknown(item, known)
            elif item.key in WITHOUT_EFFECT and item.value not in ("false", "0"):
                what = f"{item.key} has no effect in this version"
                self._problems.warning(item.where, what, "remove it")

    def seconds(self, items: Mapping[str, Item], key: str, default: float) -> float:
        found = self._builder.seconds(items[key], "ms") if key in items else None
        return default if found is None else found

    def number(self, items: Mapping[str, Item], key: str, default: int) -> int:
        found = self._builder.number(items[key]) if key in items else None
        return default if found is None else found

    def choice(self, items: Mapping[str, Item], key: str, known: Iterable[str], default: str) -> str:
        value = items[key].value if key in items else default
        if value in known:
            return value
        self._problems.error(items[key].where, f"{key}: {value!r}", suggest(value, list(known)))
        return default

    def flag(self, items: Mapping[str, Item], key: str, default: bool) -> bool:
        words = {"true": True, "1": True, "false": False, "0": False}
        return words[self.choice(items, key, words, "true" if default else "false")]

    def allowance(self, items: Mapping[str, Item], most: str, period: str, default: Allowance) -> Allowance:
        return Allowance(
            self.number(items, most, default.most), self.seconds(items, period, default.period)
        )

    # Nodes, applications, groups, units and components.

    def node(self, block: Block) -> None:
        """Read a safAmfNode block. saAmfNodeClmNode, if present, gives the node's name in the nodelist."""
        self.check(block)
        items = _items(block)
        host = items["saAmfNodeClmNode"].value if "saAmfNodeClmNode" in items else block.name
        node = self._builder.node(host, block.where)
        if node is None:
            return
        self._hosts[block.name] = node.name
        if "saAmfNodeSuFailoverMax" in items or "saAmfNodeSuFailOverProb" in items:
            failovers = self.allowance(
                items, "saAmfNodeSuFailoverMax", "saAmfNodeSuFailOverProb", Allowance(3, 1200.0)
            )
            self._builder.nodes[node.name] = replace(node, failovers=failovers)

    def application(self, block: Block) -> None:
        self.check(block)
        if not self._builder.is_new(f"safApp={block.name}", block.where):
            return
        scope = Scope(ChainMap(), ()).below(block)
        groups = list(block.named("safSg"))
        given: dict[str, list[Block]] = {group.name: [] for group in groups}
        for instance in block.named("safSi"):
            self.check(instance)
            protector = _items(instance).get("saAmfSIProtectedbySG")
            name = protector.value.partition(",")[0].removeprefix("safSg=") if protector else ""
            if not protector and len(groups) == 1:
                name = groups[0].name
            if name in given:
                given[name].append(instance)
            else:
                where = protector.where if protector else instance.where
                what = f"safSi={instance.name} is not protected by any service group"
                known = " or ".join(given) or "..."
                self._problems.error(where, what, f"write saAmfSIProtectedbySG = {known}")
        for group in groups:
            self.group(group, f"safApp={block.name}", scope.below(group), given[group.name])

    def group(self, block: Block, application: str, scope: Scope, instances: list[Block]) -> None:
        self.check(block)
        items, name = _items(block), f"safSg={block.name},{application}"
        model = MODELS[self.choice(items, "saAmfSGRedundancyModel", MODELS, "2n")]
        units = [unit for one in block.named("safSu") if (unit := self.unit(one, name, scope.below(one)))]
        components = [component for unit in units for component in unit.components]
        if model is Redundancy.N_WAY and not all(one.both for one in components):
            what = "nway needs components that can be active and standby at the same time"
            write = "write saAmfCompCapability = x_active_and_y_standby if the components support it"
            self._problems.error(items["saAmfSGRedundancyModel"].where, what, write)
        made = [self.instance(one, application) for one in sorted(instances, key=self._rank)]
        if not made:
            made = [self._implied(block.name, application, units)]
        most_active, most_standby = self._most(units)
        repairs = self.flag(items, "saAmfSGAutoRepair", True)
        group = Group(
            0,
            name,
            block.name,
            model,
            (),
            (),
            active=self.number(items, "saAmfSGNumPrefActiveSUs", 1),
            standby=self.number(items, "saAmfSGNumPrefStandbySUs", 1),
            max_active=self.number(items, "saAmfSGMaxActiveSIsperSUs", most_active),
            max_standby=self.number(items, "saAmfSGMaxStandbySIsperSUs", most_standby),
            component_restarts=self.allowance(
                items, "saAmfSGCompRestartMax", "saAmfSGCompRestartProb", COMPONENT_RESTARTS
            ),
            unit_restarts=self.allowance(
                items, "saAmfSGSuRestartMax", "saAmfSGSuRestartProb", UNIT_RESTARTS
            ),
            repairs=REPAIRS if repairs else Allowance(0, REPAIRS.period),
            adjusts=self.flag(items, "saAmfSGAutoAdjust", False),
        )
        self._builder.add(group, units, made)

    def _rank(self, block: Block) -> int:
        """Return the sort key of a service instance. Rank 1 comes first, and rank 0 (unranked) last."""
        return self.number(_items(block), "saAmfSIRank", 0) or 1_000_000

    def _most(self, units: Iterable[Unit]) -> tuple[int, int]:
        """Return the lowest (active, standby) assignment limits among the units' components."""
        components = [component for unit in units for component in unit.components]
        active = min((component.max_active for component in components), default=ALL)
        return active, min((component.max_standby for component in components), default=ALL)

    def unit(self, block: Block, group: str, scope: Scope) -> Unit | None:
        self.check(block)
        items, name = _items(block), f"safSu={block.name},{group}"
        hosted = items.get("saAmfSUHostedByNode")
        if hosted is None:
            what = f"safSu={block.name} has no node"
            self._problems.error(block.where, what, "write saAmfSUHostedByNode = ...")
            return None
        host = hosted.value.partition(",")[0].removeprefix("safAmfNode=")
        node = self._builder.node(self._hosts.get(host, host), hosted.where)
        components = [
            self.component(one, name, scope.below(one)) for one in block.named("safComp")
        ]
        self._count(items, "saAmfSUNumComponents", len(components))
        if not components:
            self._problems.error(block.where, f"safSu={block.name} has no component", "write 'safComp = a {'")
        if node is None or not self._builder.is_new(name, block.where):
            return None
        components.sort(key=lambda component: component.level)
        return Unit(0, name, block.name, 0, node.name, node.nodeid, tuple(components))

    def _count(self, items: Mapping[str, Item], key: str, number: int) -> None:
        if key in items and items[key].value != str(number):
            what = f"{key} is {items[key].value}, but the actual number is {number}"
            self._problems.warning(items[key].where, what, "remove it")

    def component(self, block: Block, unit: str, scope: Scope) -> Component:
        self.check(block)
        items = scope.items
        category = self.choice(items, "saAmfCompCategory", CATEGORIES, "sa_aware")
        ability = self.choice(items, "saAmfCompCapability", CAPABILITIES, "x_active_or_y_standby")
        commands = {what: self.command(scope, what, block.where) for what in COMMANDS}
        if category == "proxied":  # its proxy starts it
            commands = dict.fromkeys(commands, ())
        on_demand = ability == "non_preinstantiable"
        aware = category == "proxied" or not (category == "local" or on_demand)
        if not aware and not commands["Instantiate"]:
            what = f"safComp={block.name} has no start command"
            self._problems.error(block.where, what, "write saAmfCompInstantiateCmd = ...")
        limits = capability(ability)
        limits["max_active"] = self.number(items, "saAmfCompNumMaxActiveCsi", limits["max_active"])
        limits["max_standby"] = self.number(items, "saAmfCompNumMaxStandbyCsi", limits["max_standby"])
        recovery = self.choice(
            items, "saAmfCompRecoveryOnError", [one.name.lower() for one in Recovery], "component_restart"
        )
        return Component(
            f"safComp={block.name},{unit}",
            Kind.COMMANDS if commands["Instantiate"] else Kind.EXTERNAL,
            aware=aware,
            on_demand=aware and on_demand,
            instantiate=commands["Instantiate"],
            terminate=commands["Terminate"],
            cleanup=commands["Cleanup"],
            env=self._environment(scope),
            healthchecks=self._healthchecks(scope),
            times=self._times(items),
            attempts=max(1, self.number(items, "saAmfCompNumMaxInstantiateWithoutDelay", 2)),
            late_attempts=self.number(items, "saAmfCompNumMaxInstantiateWithDelay", 0),
            pause=self.seconds(items, "saAmfCompDelayBetweenInstantiateAttempts", 1.0),
            level=self.number(items, "saAmfCompInstantiationLevel", 0),
            recovery=Recovery[recovery.upper()],
            restarts=not self.flag(items, "saAmfCompDisableRestart", False),
            types=tuple(item.key for inner in scope.blocks for item in _lines(inner, "saAmfCompCsTypes")),
            **limits,
        )

    def command(self, scope: Scope, what: str, where: Where) -> tuple[str, ...]:
        """Return a component's command line. A relative path is resolved against the nearest clccli_path."""
        item = scope.items.get(f"saAmfComp{what}Cmd")
        if item is None:
            return ()
        path = item.value
        if not path.startswith("/"):
            directory = scope.items.get("clccli_path")
            if directory is None:
                self._problems.error(item.where, f"{path!r} is a relative path", "write clccli_path = /...")
                return ()
            path = f"{directory.value.rstrip('/')}/{path}"
        arguments = scope.items.get(f"saAmfComp{what}CmdArgv")
        return (path, *(arguments.value.split() if arguments is not None else ()))

    def _times(self, items: Mapping[str, Item]) -> Times:
        found: dict[str, float] = {}
        for key, fields in DEFAULT_TIMES.items():
            if key in items:
                found |= dict.fromkeys(fields, self.seconds(items, key, 30.0))
        found |= {field: self.seconds(items, key, 30.0) for key, field in TIMES.items() if key in items}
        return Times(**found)

    def _environment(self, scope: Scope) -> tuple[tuple[str, str], ...]:
        found: dict[str, str] = {}
        for block in reversed(scope.blocks):
            found |= {item.key: item.value for item in _lines(block, "saAmfCompCmdEnv")}
        return tuple(found.items())

    def _healthchecks(self, scope: Scope) -> tuple[Check, ...]:
        found: dict[str, Check] = {}
        for outer in reversed(scope.blocks):
            for block in outer.named("safHealthcheckKey"):
                self.check(block)
                items = _items(block)
                period = self.seconds(items, "saAmfHealthcheckPeriod", 10.0)
                duration = self.seconds(items, "saAmfHealthcheckMaxDuration", 5.0)
                found[block.name] = Check(block.name, period=max(0.01, period), duration=max(0.01, duration))
        return tuple(found.values())

    # Service instances.

    def instance(self, block: Block, application: str) -> Instance:
        items, name = _items(block), f"safSi={block.name},{application}"
        parts = []
        for part in block.named("safCsi"):
            self.check(part)
            values = part.named("safCSIAttr")
            attributes = tuple((one.name, item.key) for one in values for item in one.items)
            needs = tuple(item.value for item in _lines(part, "saAmfCsiDependencies"))
            kind = _items(part).get("saAmfCSTypeName")
            type = part.name if kind is None else kind.value
            parts.append(Part(f"safCsi={part.name},{name}", type, attributes, needs))
        self._count(items, "saAmfSINumCSIs", len(parts))
        for word in ("safRankedSu", "safDepend"):
            for ignored in block.named(word):
                self._problems.warning(ignored.where, f"{word} has no effect in this version", "remove it")
        self._builder.is_new(name, block.where)
        return Instance(
            0, name, block.name, 0, tuple(parts),
            active=self.number(items, "saAmfSIPrefActiveAssignments", 1),
            standby=self.number(items, "saAmfSIPrefStandbyAssignments", 1),
        )  # fmt: skip

    def _implied(self, group: str, application: str, units: Iterable[Unit]) -> Instance:
        """Return the default service instance for a group that has none, with one CSI per component name."""
        name = f"safSi={group},{application}"
        names = dict.fromkeys(_short(component) for unit in units for component in unit.components)
        return Instance(0, name, group, 0, tuple(Part(f"safCsi={one},{name}", one) for one in names))


def _lines(block: Block, word: str) -> list[Item]:
    return [item for inner in block.named(word) for item in inner.items]


def _short(component: Component) -> str:
    return component.name.partition(",")[0].partition("=")[2]
