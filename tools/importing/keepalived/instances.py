"""Convert VRRP instances to services. A sync group moves as a whole, so it becomes one service."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from aisexec_tools.importing.accounting import Outcome
from aisexec_tools.importing.keepalived import keywords
from aisexec_tools.importing.keepalived.hooks import hook_lines
from aisexec_tools.importing.keepalived.scripts import Users
from aisexec_tools.importing.keepalived.statements import Statement
from aisexec_tools.importing.keepalived.trackers import DEVICE, LISTS, Check, Trackers, duration, link_check
from aisexec_tools.importing.translation.draft import Block

PLACEHOLDER: Final = "sleep infinity"
"""The step of a service without an address, since a service needs one."""

OWNER_PRIORITY: Final = 255
PREEMPT_DELAY_MAX: Final = 1000
_ADDRESS_LISTS: Final = ("virtual_ipaddress", "virtual_ipaddress_excluded")
_ADDRESS: Final = re.compile(r"[0-9a-fA-F:.]+(/[0-9]{1,3})?")
_BOOLEANS: Final = {
    **dict.fromkeys(("", "on", "true", "yes"), True),
    **dict.fromkeys(("off", "false", "no"), False),
}
_ADDRESS_VALUES: Final = ("dev", "scope", "label", "brd", "broadcast", "peer", "preferred_lft")
"""The options of an address that take a value."""

_ADDRESS_DEFAULTS: Final = {
    4: {("scope", "global"), ("scope", "0"), ("preferred_lft", "forever")},
    6: {("scope", "global"), ("scope", "0"), ("preferred_lft", "0"), ("-nodad", "")},
}
"""The options that only say how the guard adds an address anyway, by IP version."""

_ADDRESS_DIFFERENCES: Final = {
    "label": "the address gets no label",
    "brd": "the broadcast address is not set from the file",
    "broadcast": "the broadcast address is not set from the file",
    "use_vmac": keywords.INSTANCE["use_vmac"].reason,
    "no_track": "the service moves when the link of the address fails",
}


@dataclass(slots=True)
class Service:
    """A sync group or a single instance, with its block in amf.conf."""

    block: Block
    group: Statement | None
    instances: list[Statement] = field(default_factory=list)
    checks: list[Check] = field(default_factory=list)

    @property
    def owners(self) -> list[Statement]:
        """The blocks that the service is made of, with the group first."""
        return [self.group, *self.instances] if self.group else self.instances


class Converter:
    """Fills services in from their blocks and from the global definitions."""

    def __init__(self, root: Statement) -> None:
        blocks = [one.accept(0) for one in root.statements("global_defs")]
        self._users = Users(blocks)
        self.trackers = Trackers(root, self._users)
        self._default_device = ""
        self._is_strict = False
        for block in blocks:
            keywords.apply(keywords.GLOBAL, block)
            self._default_device = _device(block.setting("default_interface")) or self._default_device
            if strict := block.setting("vrrp_strict", 0):
                strict.differ(keywords.STRICT)
                self._is_strict = True

    def fill(self, service: Service) -> None:
        if service.group:
            keywords.apply(keywords.GROUP, service.group)
        for instance in service.instances:
            keywords.apply(keywords.INSTANCE, instance)
        links = self._add_addresses(service)
        delays = [self._preempt_delay(instance) for instance in service.instances]
        # A sync group takes over only when all its members do.
        preempts = None not in delays
        if preempts:
            delay = max(one or 0.0 for one in delays)
            service.block.lines.append(("failback", duration(delay) if delay else "yes"))
        else:
            service.owners[0].differ(
                "with three or more nodes, a failover goes to the current standby, even if a node with a"
                " higher priority has returned"
            )
        effect = "returns to" if preempts else "starts on"
        service.owners[0].differ(
            f"the file lacks the nodes' names, so the service {effect} the first node of corosync.conf; add"
            " 'nodes = ...' in order of priority"
        )
        self._add_checks(service, links, preempts=preempts)
        hooks = hook_lines(service.owners, self._users)
        service.block.lines += hooks
        if not any(one.entries(keyword) for one in service.instances for keyword in _ADDRESS_LISTS):
            if hooks:
                service.block.lines.insert(0, ("run", PLACEHOLDER))
                service.owners[0].differ(f"it has no address, so its only step is '{PLACEHOLDER}'")
            else:
                service.owners[0].refuse("it has neither an address nor a notify script")

    def _add_addresses(self, service: Service) -> list[str]:
        """Add the steps. Return the devices whose failure puts an instance into the FAULT state.

        They need checks of their own, because the built-in one lets a service start on a node without the
        link if no other is left.
        """
        addresses: dict[str, list[str]] = {}
        watched, unwatched = [], {}
        for instance in service.instances:
            device = _device(instance.setting("interface"))
            if untracked := instance.setting("dont_track_primary", 0):
                unwatched[untracked] = device
            elif device:
                watched.append(device)
            virtual = {one.value for one in instance.statements("use_vmac")}
            for keyword in _ADDRESS_LISTS:
                for entry in instance.entries(keyword):
                    address, on = _address(entry, device or self._default_device)
                    if virtual and (on in virtual or on.startswith("vrrp")):
                        entry.refuse(f"aisexec does not create the device {on}")
                    if address:
                        addresses.setdefault(on, []).append(address)
                        if "no_track" not in entry.arguments and not (untracked and on == device):
                            watched.append(on)
        for statement, device in unwatched.items():
            if device in addresses:
                statement.differ("the service still moves when the link of one of its addresses fails")
        service.block.lines += [("address", " ".join([*found, on])) for on, found in addresses.items()]
        return watched

    def _preempt_delay(self, instance: Statement) -> float | None:
        """Return the seconds after which an instance preempts, or None if it never does."""
        instance.setting("state")
        instance.setting("priority")
        states, priorities = instance.statements("state"), instance.statements("priority")
        for state in (one for one in states if one.value not in ("MASTER", "BACKUP")):
            state.refuse("the state must be MASTER or BACKUP")
        for priority in priorities:
            priority.differ("the order of the service's nodes takes its place")
        says_master = any(one.value == "MASTER" for one in states)
        numbers = [one.number(1, OWNER_PRIORITY) for one in priorities]
        is_owner = OWNER_PRIORITY in numbers or (says_master and not numbers)
        if is_owner:
            instance.differ(f"priority {OWNER_PRIORITY} is not special: weights apply to this node too")
        is_strict = self._is_strict_for(instance)
        starts_as_master = is_owner if is_strict or not states else says_master
        switches = [one.accept(0) for one in instance.statements("preempt", "nopreempt")]
        delay = instance.setting("preempt_delay")
        seconds = (delay and delay.number(0, PREEMPT_DELAY_MAX, decimal=True)) or 0.0
        if switches and switches[-1].tag == "nopreempt":
            if not starts_as_master:
                return None
            switches[-1].differ("keepalived ignores it with state MASTER; to get its effect, remove failback")
        if delay and seconds and (starts_as_master or is_strict):
            delay.differ("it is dropped, as keepalived ignores it with state MASTER and in strict mode")
            return 0.0
        return seconds

    def _is_strict_for(self, instance: Statement) -> bool:
        strict = instance.setting("strict_mode")
        if strict is None:
            return self._is_strict
        if strict.value not in _BOOLEANS:
            strict.refuse("it takes on or off")
        elif _BOOLEANS[strict.value]:
            strict.differ(keywords.STRICT)
        return _BOOLEANS.get(strict.value, False)

    def _add_checks(self, service: Service, links: Sequence[str], *, preempts: bool) -> None:
        keeps_weights = service.group is None
        for keyword in ("sync_group_tracking_weight", "global_tracking"):
            if service.group and service.group.setting(keyword, 0):
                keeps_weights = True
        checks = {("track_interface", device): link_check(device) for device in links}
        for owner in service.owners:
            ignores_weights = owner is not service.group and not keeps_weights
            for kind in LISTS:
                seen = set()
                for entry in owner.entries(kind):
                    check = self.trackers.check(kind, entry, ignores_weights=ignores_weights)
                    if entry.tag in seen:
                        entry.refuse("it is listed twice")
                    seen.add(entry.tag)
                    if check is None:
                        continue
                    if check.weight:
                        entry.differ(_WEIGHTED if preempts else _WEIGHTED_WITHOUT_PREEMPTION)
                    # As in keepalived, an unweighted entry outranks the group's, and that a member's.
                    before = checks.get((kind, entry.tag))
                    if before is None or (before.weight and not check.weight):
                        checks[kind, entry.tag] = check
        service.checks = list(checks.values())


_WEIGHTED: Final = (
    "the service moves to any node whose failing checks weigh less; keepalived moved it only if the weight"
    " made up for the difference in priority"
)
_WEIGHTED_WITHOUT_PREEMPTION: Final = (
    "the service moves to any node whose failing checks weigh less; with nopreempt, a weight moved nothing"
)


def _device(statement: Statement | None) -> str:
    if statement is None:
        return ""
    if DEVICE.fullmatch(statement.value):
        return statement.value
    statement.refuse("this is not the name of a network interface")
    return ""


def _address(entry: Statement, device: str) -> tuple[str, str]:
    """Return an entry's address with its prefix length, and its device. Both are "" if it is refused."""
    entry.convert()
    try:
        address = ipaddress.ip_interface(entry.tag if _ADDRESS.fullmatch(entry.tag) else "")
    except ValueError:
        entry.refuse("this is not an IP address")
        return "", ""
    words = iter(entry.arguments)
    for word in words:
        value = next(words, "") if word in _ADDRESS_VALUES else ""
        if word == "dev":
            device = value
        elif word in _ADDRESS_DIFFERENCES:
            entry.differ(_ADDRESS_DIFFERENCES[word])
        elif (word, value, address.version) == ("preferred_lft", "forever", 6):
            entry.differ("the address is deprecated, so that programs do not choose it as their source")
        elif (word, value) not in _ADDRESS_DEFAULTS[address.version]:
            entry.refuse(f"an address in amf.conf has no option {f'{word} {value}'.strip()[:80]!r}")
    if not DEVICE.fullmatch(device):
        entry.refuse("it has no valid network interface")
    return ("", "") if entry.outcome is Outcome.NOT_CONVERTED else (address.with_prefixlen, device)
