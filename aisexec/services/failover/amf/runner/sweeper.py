"""Probes and stops the steps in the inventory that no unit's runner owns."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any, Final

from aisexec.config.types.cluster import DEFAULT_TIMES, Kind
from aisexec.config.types.disks import has_exclusive_disk, may_be_disk, mount_unit_of
from aisexec.config.types.stop_time import command_timeout
from aisexec.services.base.programs import Busy, Ran, describe_failure
from aisexec.services.failover.amf.drivers.dispatcher import Task, Waiter
from aisexec.services.failover.amf.drivers.environment import Host, Mode
from aisexec.services.failover.amf.drivers.planned_stop import PlannedStop
from aisexec.services.failover.amf.limits import (
    LOOKUP_INTERVAL,
    PROBE_INTERVAL,
    PROBES_AT_ONCE_MAX,
    STOP_RETRY_INTERVAL,
)
from aisexec.services.failover.amf.messages import ForeignCopy
from aisexec.services.failover.amf.names import resource_name, service_of, short_name
from aisexec.services.failover.amf.runner.inventory import Input, Origin, Record, State
from aisexec.services.failover.amf.runner.lookups import Found, find_addresses, find_disks
from aisexec.services.failover.amf.runner.mount_watch import MountWatch
from aisexec.services.failover.amf.runner.prober import (
    UNITS_PER_QUERY,
    Finding,
    Prober,
    can_be_probed,
    is_looked_up,
)
from aisexec.services.failover.amf.runner.unit_state import LocalUnit, Neighbours
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING
from aisexec_guard.protocol import MOUNTED_ELSEWHERE
from aisexec_ipc.layouts.amf import Entity

BOOT_STRAY_KEY: Final = "stray"
"""The key under which the guard remembers a boot stray that could not be stopped."""

ORPHAN_STOP_TIMEOUT: Final = 10.0
"""Seconds between asking an inherited orphan to stop and killing it."""

LEFTOVER_POLL_INTERVAL: Final = 0.5
"""Seconds between tests of whether a leftover has stopped, or may be stopped."""


class Sweeper:
    """Visits each unowned record until it is stopped, and periodically probes those that are."""

    def __init__(
        self, host: Host, prober: Prober, neighbours: Neighbours, on_unmounted: Callable[[str, str], None]
    ) -> None:
        """`on_unmounted` gets the step and the device of each foreign mount that has been removed."""
        self._on_unmounted = on_unmounted
        self._host = host
        self._prober = prober
        self._neighbours = neighbours
        self._inventory = neighbours.inventory
        self._awaited: dict[Record, object] = {}
        """A token for the command or the timer that each record waits for. Other results are ignored."""
        self._urgent: dict[Record, None] = {}
        """The records whose visit a start or the node's first report waits for."""
        self._due_units: dict[Record, None] = {}
        self._due_agents: dict[Record, None] = {}
        self._due_lookups: dict[Record, None] = {}
        self._copies: dict[Record, str] = {}
        """The disks and addresses that their last lookup has found, each with a description."""
        self._watch = MountWatch(host, prober, self._inventory, self._should_be_absent, self._enqueue)
        self._unclear: set[Record] = set()
        """The boot strays whose agent has failed its probe."""
        self._open_probes = 0
        self._round = 0
        """The number of the timer for the next round of periodic probes, or 0."""
        self._lookup_round = 0
        """The same for the lookups of disks and addresses."""

    def _unit(self, record: Record) -> LocalUnit:
        return self._neighbours.owners[record.unit]

    # What the cluster is told.

    def groups(self) -> tuple[tuple[int, ...], tuple[int, ...]]:
        """Return the groups whose first probe is unfinished, and those with a stray for an operator."""
        records = self._inventory.unowned
        count = self._inventory.count
        if not (records or self._watch.copies):
            return (), ()
        found = {self._unit(one).config.group for one in self._watch.copies if not self._may_unmount(one)}
        unchecked = {self._unit(record).config.group for record in self._watch.postponed}
        # Boot strays, and the probes before a start, are not reported. Avoid a scan if there are no others.
        if len(records) == count(Origin.BOOT_STRAY, *State) + count(Origin.LATE_STRAY, State.UNCHECKED):
            return tuple(sorted(unchecked)), tuple(sorted(found))
        early = (record for record in records if record.origin is Origin.EARLY_STRAY)
        unchecked |= {self._unit(record).config.group for record in early}
        found |= {self._unit(record).config.group for record in records if self._needs_operator(record)}
        return tuple(sorted(unchecked)), tuple(sorted(found))

    def copies(self) -> list[ForeignCopy]:
        """Return the disks and addresses that this node has outside cluster control, with the disks first."""
        copies = []
        strays = {record: text for record, text in self._copies.items() if record in self._inventory.unowned}
        for record, text in (strays | self._watch.copies).items():
            step = record.component
            is_leaving = self._may_unmount(record) and record.state is not State.STUCK
            copies.append(ForeignCopy(may_be_disk(step), is_leaving, service_of(step.name), text))
        return sorted(copies, key=lambda copy: not copy.is_disk)

    def _needs_operator(self, record: Record) -> bool:
        if record.policy.occupies or record.state not in (State.RUNNING, State.STUCK):
            return False
        if record.state is State.STUCK:
            return True
        if is_looked_up(record.component):
            return not self._may_unmount(record)
        is_manual = self._unit(record).may_be_run_by_hand or self._may_be_loading(record)
        # Normally the cluster stops a stray that is in the way, and reports the others. In maintenance it
        # stops none, and reports only those that are in the way, because an operator may run the others.
        return is_manual == self._is_in_the_way(record) and not self._may_be_leftover(record)

    def _may_be_loading(self, record: Record) -> bool:
        """Return True for MariaDB or MySQL on a node in standby, where an operator may be loading a dump."""
        step = record.component
        is_in_standby = (Entity.NODE, self._host.context.nodeid) in self._host.table.admin
        is_replica = step.promotes and step.known_agent.has_relay_log
        return is_replica and is_in_standby and not self._is_in_the_way(record)

    # Events.

    def on_reload(self) -> None:
        """Use the new parameters of an agent that has failed its probe, because they may be the remedy."""
        unclear = [record for record in self._inventory.unowned if record in self._unclear]
        for record in unclear:
            if record.origin is Origin.BOOT_STRAY and record.configured is not None:
                self._inventory.redefine(record, record.configured)
        self._copies = {record: text for record, text in self._copies.items() if record.configured}
        self._watch.request()
        if not self._round and self._probed(by_lookup=False):
            self._round = self._host.dispatcher.call_later(self._on_round, PROBE_INTERVAL)
        if not self._lookup_round and self._probed(by_lookup=True):
            self._lookup_round = self._host.dispatcher.call_later(self._on_lookup_round, LOOKUP_INTERVAL)

    def check(self, records: Iterable[Record]) -> None:
        """Give the stopped steps among these their first probe. No start waits for that of an address."""
        for record in records:
            step = record.component
            if record.state is State.STOPPED and can_be_probed(step) and step.kind is not Kind.ADDRESS:
                self._inventory.apply(record, Input.CHECK, Origin.EARLY_STRAY)

    def search(self) -> None:
        """Look for boot strays. A step that cannot be probed gets its stop command, if it has one."""
        for unit in self._neighbours.units.values():
            for record in unit.records.configured.values():
                step = record.component
                has_stop = command_timeout(step) and not (step.aware or step.kind is Kind.CLEANUP)
                if is_looked_up(step):  # a boot stray that cannot be stopped would become the active copy
                    self.check([record])
                elif (can_be_probed(step) or has_stop) and record.state is State.STOPPED:
                    self._inventory.apply(record, Input.CHECK, Origin.BOOT_STRAY)

    def on_boot_stray_remembered(self, record: Record) -> None:
        """Resume stopping a boot stray that an earlier daemon could not stop."""
        for event in (Input.FOUND, Input.STOP, Input.STOP_FAILED):
            self._inventory.apply(record, event, Origin.BOOT_STRAY)
        self._enqueue(record)

    def on_guard_stopped_all(self) -> None:
        """Repeat the probes and the marks of boot strays, which the guard may have dropped."""
        # A stop may still be running, so it is not repeated before its result or its timeout.
        self._awaited = {
            record: token
            for record, token in self._awaited.items()
            if record.policy.occupies and record.state is not State.UNCHECKED
        }
        for record in self._inventory.unowned:
            if record.origin is Origin.BOOT_STRAY and record.state is State.STUCK:
                self._host.programs.keep(record.component.name, BOOT_STRAY_KEY)
            self._enqueue(record)

    def _probed(self, *, by_lookup: bool) -> list[Record]:
        return [record for record in self._inventory.probed if is_looked_up(record.component) is by_lookup]

    def _on_lookup_round(self, timer: object) -> None:
        records = self._probed(by_lookup=True)
        dispatcher = self._host.dispatcher
        self._lookup_round = dispatcher.call_later(self._on_lookup_round, LOOKUP_INTERVAL) if records else 0
        self.look_up_all()

    def look_up_all(self) -> None:
        """Have the next sweep look for all disks and addresses that this node should not have."""
        self._watch.request()
        for record in self._probed(by_lookup=True):
            if record.state is State.STOPPED:
                self._enqueue(record)

    def _on_round(self, timer: object) -> None:
        records = self._probed(by_lookup=False)
        self._round = self._host.dispatcher.call_later(self._on_round, PROBE_INTERVAL) if records else 0
        for record in filter(self._should_be_stopped, records):
            self._enqueue(record)

    # The queues.

    def _enqueue(self, record: Record) -> None:
        if record in self._awaited:
            return
        if is_looked_up(record.component) and not record.policy.occupies:
            self._due_lookups[record] = None
        elif record.policy.occupies or (record.origin, record.state) == (Origin.LATE_STRAY, State.UNCHECKED):
            self._urgent[record] = None
        elif record.component.kind is Kind.AGENT:
            self._due_agents[record] = None
        else:
            self._due_units[record] = None

    def _follow_inventory(self) -> None:
        """Queue the records that the inventory has marked, and drop their pending probes and timers."""
        for record in self._inventory.take_due():
            if record.state is not State.STOPPING or record.policy.is_owned:
                self._awaited.pop(record, None)
            if record in self._inventory.unowned:
                self._enqueue(record)

    def _expect(self, record: Record, handler: Callable[[Record, Any], None]) -> Callable[[Any], None]:
        """Return a function that passes a result to `handler`, unless the record has moved on by then."""
        token = self._awaited[record] = object()

        def on_result(result: Any) -> None:
            self._follow_inventory()
            if self._awaited.get(record) is token:
                if not isinstance(result, Busy):
                    del self._awaited[record]
                handler(record, result)

        return on_result

    def _retry(self, record: Record, delay: float = STOP_RETRY_INTERVAL) -> None:
        self._host.dispatcher.call_later(self._expect(record, lambda *_: self._enqueue(record)), delay)

    def sweep(self) -> None:
        """Visit the records that are due. PROBES_AT_ONCE_MAX limits the probes that are not urgent."""
        self._follow_inventory()
        if not self._host.has_guard_report:
            return
        self._watch.update()
        if self._due_lookups:
            self._look_up()
        if self._urgent:
            self._probe(list(filter(self._take_slot, self._take(self._urgent))))
        while (self._due_units or self._due_agents) and self._open_probes < PROBES_AT_ONCE_MAX:
            units = list(islice(self._take(self._due_units), UNITS_PER_QUERY))
            self._probe(units or list(islice(self._take(self._due_agents), 1)))

    def _take_slot(self, record: Record) -> bool:
        """Return True if an urgent probe may run now. Only an agent's probe has a process of its own."""
        is_agent = record.component.kind is Kind.AGENT
        return not is_agent or self._host.slots.take(record, partial(self._on_slot_free, record))

    def _on_slot_free(self, record: Record) -> None:
        self._enqueue(record)
        self.sweep()

    def _take(self, due: dict[Record, None]) -> Iterator[Record]:
        """Visit the records of a queue, and yield those that need a probe."""
        while due:
            record = next(iter(due))
            del due[record]
            if record not in self._awaited and not record.policy.is_owned and self._visit(record):
                yield record

    def _visit(self, record: Record) -> bool:
        """Do what a record needs next, or return True if that is a probe."""
        holders = self._inventory.holders(record.key)
        if record.state is State.STOPPED:
            return not holders and self._should_be_stopped(record)
        if record.origin is Origin.INHERITED_ORPHAN and self._must_keep(record):
            self._retry(record, LEFTOVER_POLL_INTERVAL)
        elif record.policy.occupies:
            if record.state is State.UNCHECKED and can_be_probed(record.component):
                return True
            self._inventory.apply(record, Input.FOUND)
            self._stop(record)
        elif any(other.policy.is_owned and not other.is_leftover for other in holders):
            self._inventory.apply(record, Input.GONE)  # another service runs the resource here
        elif holders or (record.state is State.RUNNING and self._may_be_leftover(record)):
            self._retry(record, LEFTOVER_POLL_INTERVAL)
        elif self._is_in_the_way(record) or self._should_be_stopped(record):
            return True
        elif record.state is State.UNCHECKED or self._unit(record).may_be_run_by_hand:
            self._inventory.apply(record, Input.GONE)
        else:
            self._retry(record)
        return False

    def _must_keep(self, orphan: Record) -> bool:
        """Return True in maintenance, and while a systemd unit of the service may need the orphan to stop."""
        others = self._inventory.orphans.get(service_of(orphan.component.name), ())
        is_needed = not orphan.systemd_unit and any(map(self._is_stop_planned, others))
        return is_needed or self._host.keeps_removed

    def _is_stop_planned(self, record: Record) -> bool:
        is_unit = record.origin is Origin.INHERITED_ORPHAN and bool(record.systemd_unit)
        return is_unit and record.state is not State.STUCK and not self._neighbours.are_assignments_void

    def _should_be_stopped(self, record: Record) -> bool:
        """Return True if the cluster is in charge of a step, and neither runs it here nor is about to."""
        if record.configured is None or record.policy.occupies:
            return False
        unit = self._unit(record)
        is_in_charge = unit.mode is Mode.RUN and not (unit.may_be_run_by_hand or unit.runs_leftover)
        return is_in_charge and not unit.should_run(record.component)

    def _is_in_the_way(self, record: Record) -> bool:
        """Return True if a start waits for a step, so that a stray is stopped and not merely reported."""
        return record.origin is not Origin.LATE_STRAY or self._unit(record).should_run(record.component)

    def _may_be_leftover(self, record: Record) -> bool:
        """Return True if a probe may have found a leftover, or something that one has started.

        A leftover has to stop in the order of its own service, so it must not be stopped as a stray.
        """
        unit = self._unit(record)
        command = record.component.instantiate
        if unit.runs_leftover and not unit.may_be_run_by_hand:
            return True
        for other in self._inventory.leftovers:
            if other.remembered:  # its definition is lost, and its key may be unknown
                is_same = other.key.may_be(record.key)
            else:
                is_same = other.key == record.key or other.component.instantiate == command
            if is_same:
                return True
        return False

    # Probes.

    def _probe(self, records: list[Record]) -> None:
        units = [record for record in records if record.component.kind is not Kind.AGENT]
        agents = [record for record in records if record.component.kind is Kind.AGENT]
        for record in agents:
            self._prober.probe_agent(record.component, self._unit(record).agent, self._open_probe([record]))
        for first in range(0, len(units), UNITS_PER_QUERY):
            batch = units[first : first + UNITS_PER_QUERY]
            self._prober.probe_units([record.component for record in batch], self._open_probe(batch))

    def _open_probe(self, batch: list[Record]) -> Callable[[list[Finding]], None]:
        self._open_probes += 1
        return partial(self._on_probed, [self._expect(record, self._on_finding) for record in batch])

    def _on_probed(self, handlers: list[Callable[[Finding], None]], findings: list[Finding]) -> None:
        assert self._open_probes > 0, "each probe reports once"
        self._open_probes -= 1
        for handler, finding in zip(handlers, findings, strict=True):
            handler(finding)

    def _on_finding(self, record: Record, finding: Finding) -> None:
        self._host.slots.release(record)
        # Without an answer from systemd, a failover and the node's first report go ahead.
        is_urgent = record.state is State.UNCHECKED and record.origin is not Origin.EARLY_STRAY
        if finding is Finding.STOPPED or (finding is Finding.UNANSWERED and is_urgent):
            self._inventory.apply(record, Input.GONE)
        elif record.state is State.STOPPED or not self._is_in_the_way(record):
            self._on_periodic_result(record, finding)
        elif finding is Finding.UNANSWERED:
            self._retry(record)
        else:
            self._on_stray_in_the_way(record, finding)

    def _on_periodic_result(self, record: Record, finding: Finding) -> None:
        """Report a stray that clearly runs. It is then probed more often, so that its end soon shows."""
        is_news = finding is Finding.RUNNING and record.state in (State.STOPPED, State.UNCHECKED)
        if is_news and self._should_be_stopped(record) and not self._may_be_leftover(record):
            self._inventory.apply(record, Input.FOUND)
            name = resource_name(record.component.name)
            text = f"{name} is running outside cluster control; stop it by hand on this node"
            if not self._may_be_loading(record):
                self._host.context.log(LOG_WARNING, text)
        if record.state is not State.STOPPED:
            self._retry(record)

    def _on_stray_in_the_way(self, record: Record, finding: Finding) -> None:
        self._inventory.apply(record, Input.FOUND)
        if record.origin is Origin.BOOT_STRAY:
            if finding is Finding.UNCLEAR:
                self._unclear.add(record)
        elif self._may_be_leftover(record):
            self._retry(record, LEFTOVER_POLL_INTERVAL)
            return
        elif self._host.mode is not Mode.RUN or self._unit(record).may_be_run_by_hand:
            self._retry(record)
            return
        if record.state is not State.STUCK:
            self._prober.log_found(record.component)
        self._stop(record)

    # Disks and addresses.

    def _look_up(self) -> None:
        """Probe all disks and addresses that are due."""
        due = [one for one in self._due_lookups if not (one.policy.occupies or one in self._awaited)]
        self._due_lookups.clear()
        wanted = list(filter(self._should_be_absent, due))
        disks = [record for record in wanted if record.component.kind is Kind.MOUNT]
        addresses = [record for record in wanted if record.component.kind is Kind.ADDRESS]
        context = self._host.context
        try:
            found = find_disks(context.machine, self._inventory, disks, devices={})
            found |= find_addresses(context.machine, addresses)
        except OSError as error:
            context.log(LOG_WARNING, f"Cannot look for disks and addresses outside cluster control: {error}")
            # A known copy still counts. Other starts go ahead, because the guard examines them, too.
            found = {}
            for record in filter(self._copies.__contains__, wanted):
                due.remove(record)
                self._retry(record)
        for record in due:
            if record in found:
                self._on_copy_found(record, found[record])
            else:
                self._copies.pop(record, None)
                self._inventory.apply(record, Input.GONE)

    def _should_be_absent(self, record: Record) -> bool:
        """Return True if a disk or an address would be a stray, were a lookup to find it."""
        if record.configured is None or self._inventory.holders(record.key):
            return False
        step = record.component
        if step.kind is Kind.ADDRESS:  # a start does not wait for it, but is refused by the guard
            is_watched = self._should_be_stopped(record)
        elif mount_unit_of(step) and (unit := self._unit(record)).is_active and unit.is_assigned_active:
            is_watched = record in self._watch.copies  # systemd may have started it for an earlier step
        else:  # a second mount destroys files in maintenance, too
            group = self._unit(record).group
            is_watched = may_be_disk(step) and has_exclusive_disk(self._host.table.cluster, group)
        # A leftover whose definition is lost may hold the same thing under another name.
        unknown = (other.key for other in self._inventory.leftovers if other.remembered)
        is_known = record in self._copies or record in self._watch.copies
        return is_watched and (is_known or not any(map(record.key.may_be, unknown)))

    def _may_unmount(self, record: Record) -> bool:
        return record.origin is Origin.EARLY_STRAY and not self._unit(record).may_be_run_by_hand

    def _on_copy_found(self, record: Record, found: Found) -> None:
        text = f"{record.label} is {'mounted' if found.mounts else 'configured'} on {found.places}"
        if record not in self._copies:
            self._host.context.log(LOG_WARNING, f"Found outside cluster control: {text}. See `aisctl status`")
        self._copies[record] = text
        self._inventory.apply(record, Input.FOUND)
        if not self._may_unmount(record):
            self._retry(record)
        elif self._host.mode is not Mode.RUN:  # the table may yet show a maintenance
            self._retry(record, LEFTOVER_POLL_INTERVAL)
        else:
            self._inventory.apply(record, Input.STOP)
            self._prober.unmount(record.component, found.mounts, self._expect(record, self._on_unmount))

    def _on_unmount(self, record: Record, result: Ran) -> None:
        if result.timed_out or result.status not in (0, MOUNTED_ELSEWHERE):
            self._on_stop_command(record, result)
            return
        if not result.status:
            self._on_unmounted(record.component.name, record.label)
        # Only a lookup shows that no mount is left. One on another directory is only reported from now on.
        self._inventory.apply(record, Input.FOUND, Origin.LATE_STRAY if result.status else None)
        self._enqueue(record)

    # Stops.

    def _stop(self, record: Record) -> None:
        self._inventory.apply(record, Input.STOP)
        if record.origin is Origin.INHERITED_ORPHAN:

            def resume(event: object) -> None:
                with suppress(StopIteration):
                    task.send(event)

            task = self._stop_orphan(record, Waiter(self._host.dispatcher, resume))
            resume(None)
        else:
            done = self._expect(record, self._on_stop_command)
            self._prober.stop(record.component, self._unit(record).agent, done)

    def _stop_orphan(self, record: Record, waiter: Waiter) -> Task:
        """Stop an inherited orphan. Unless it is a systemd unit, only the guard knows its stop command."""
        host = self._host
        name = record.component.name
        on_answer = self._expect(record, self._on_guard_answer)
        is_planned = partial(self._is_stop_planned, record)
        if is_planned():
            yield from PlannedStop(host, waiter, name, record.systemd_unit, DEFAULT_TIMES, is_planned).run()
        host.programs.stop(host.dispatcher.register(on_answer), name, ORPHAN_STOP_TIMEOUT)

    def _on_guard_answer(self, record: Record, event: Any) -> None:
        if isinstance(event, Busy):
            text = f"Waiting to stop {record.component.name}, which is no longer in amf.conf: {event.reason}"
            advice = f"End what uses it. A disk's users are killed after {ORPHAN_STOP_TIMEOUT:g} s"
            self._host.context.log(LOG_WARNING, f"{text}. {advice}")
        else:
            self._on_stop_ended(record, has_failed=bool(event.problem))

    def _on_stop_command(self, record: Record, result: Ran) -> None:
        step = record.component
        was_stuck = record.state is State.STUCK
        # Without a probe, a stop command might fail merely because there is nothing to stop.
        is_blind = record.origin is Origin.BOOT_STRAY and bool(command_timeout(step))
        has_failed = result.timed_out or bool(result.status and not is_blind)
        if has_failed and not was_stuck:
            self._prober.log_stuck(step, result.output or f"its stop command {describe_failure(result)}")
        elif result.status and not has_failed:
            text = f"Assuming that {short_name(step.name)} does not run: its stop {describe_failure(result)}"
            self._host.context.log(LOG_NOTICE, text)
        if record.origin is Origin.BOOT_STRAY and has_failed != was_stuck:
            self._host.programs.keep(step.name, BOOT_STRAY_KEY if has_failed else "")
        self._on_stop_ended(record, has_failed=has_failed)

    def _on_stop_ended(self, record: Record, *, has_failed: bool) -> None:
        self._inventory.apply(record, Input.STOP_FAILED if has_failed else Input.GONE)
        if record in self._watch.copies:
            self._watch.request()
        if has_failed:
            self._retry(record)
