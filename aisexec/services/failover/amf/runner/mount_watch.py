"""Reports the exclusive disks of agents and mount units that are mounted outside cluster control.

The probes of such steps pause in maintenance, and decide what is stopped. This lookup changes no record.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.config.types.cluster import Kind
from aisexec.config.types.disks import may_be_disk, mount_unit_of
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.limits import LOOKUP_INTERVAL
from aisexec.services.failover.amf.runner.inventory import Inventory, Record
from aisexec.services.failover.amf.runner.lookups import find_disks
from aisexec.services.failover.amf.runner.prober import PROBE_TIMEOUT, UNITS_PER_QUERY, Prober
from aisexec.totem.types import LOG_WARNING

RECHECK_INTERVAL: Final = 1.0
"""The seconds between two lookups while starts wait for an unmount."""


class MountWatch:
    """Reads the mount table periodically, and on request."""

    def __init__(
        self,
        host: Host,
        prober: Prober,
        inventory: Inventory,
        should_be_absent: Callable[[Record], bool],
        probe: Callable[[Record], None],
    ) -> None:
        self._probe = probe
        self._host = host
        self._prober = prober
        self._devices: dict[str, str] = {}
        """The mount units' disks that the last lookup has used."""
        self._next_query_at = 0.0
        self._inventory = inventory
        self._should_be_absent = should_be_absent
        self.copies: dict[Record, str] = {}
        """The disks that the last lookup has found, each with a description."""
        self._is_due = False
        self._timer = 0

    def _records(self) -> list[Record]:
        disks = (record for record in self._inventory.probed if may_be_disk(record.component))
        return [record for record in disks if record.component.kind is not Kind.MOUNT]

    @property
    def postponed(self) -> list[Record]:
        """The disks whose lookup waits for the search for boot strays."""
        return self._records() if self._inventory.is_searching else []

    def request(self) -> None:
        """Have the next update read the mount table."""
        self._is_due = True
        self.copies = {record: text for record, text in self.copies.items() if record.configured}

    def update(self) -> None:
        """Do a lookup that is due, once the boot strays have been dealt with."""
        is_due = self._is_due or self._devices != self._prober.devices
        if not is_due or self._inventory.is_searching:
            return
        self._devices = dict(self._prober.devices)
        self._is_due = False
        records = self._records()
        watched = list(filter(self._should_be_absent, records))
        self._find_missing_devices(watched)
        self._look_up(watched)
        if records:
            delay = RECHECK_INTERVAL if self.copies else LOOKUP_INTERVAL
            self._host.dispatcher.cancel(self._timer)
            self._timer = self._host.dispatcher.call_later(lambda timer: self.request(), delay)

    def _find_missing_devices(self, records: list[Record]) -> None:
        """Ask about the mount units that no probe has found stopped yet, and none will in maintenance."""
        now = self._host.context.now
        units = (record.component for record in records if mount_unit_of(record.component))
        unknown = [step for step in units if mount_unit_of(step) not in self._devices]
        if unknown and now >= self._next_query_at:
            self._next_query_at = now + PROBE_TIMEOUT
            self._prober.find_devices(unknown[:UNITS_PER_QUERY], done=lambda: None)

    def _look_up(self, records: list[Record]) -> None:
        context = self._host.context
        try:
            found = find_disks(context.machine, self._inventory, records, self._devices)
        except OSError as error:  # a known copy still counts
            context.log(LOG_WARNING, f"Cannot look for disks outside cluster control: {error}")
            return
        known = self.copies
        self.copies = {record: f"{record.label} is mounted on {one.places}" for record, one in found.items()}
        for record, text in self.copies.items():
            if record not in known:
                context.log(LOG_WARNING, f"Found outside cluster control: {text}. See `aisctl status`")
                self._probe(record)  # a failover to this node stops only what a probe has found
