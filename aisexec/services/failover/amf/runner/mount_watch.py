"""Reports the exclusive disks of agents and mount units that are mounted outside cluster control.

The probes of such steps pause in maintenance, and decide what is stopped. This lookup changes no record.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.config.types.cluster import Kind
from aisexec.config.types.disks import may_be_disk
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.limits import LOOKUP_INTERVAL
from aisexec.services.failover.amf.runner.inventory import Inventory, Record
from aisexec.services.failover.amf.runner.lookups import find_disks
from aisexec.totem.types import LOG_WARNING

RECHECK_INTERVAL: Final = 1.0
"""The seconds between two lookups while starts wait for an unmount."""


class MountWatch:
    """Reads the mount table periodically, and on request."""

    def __init__(
        self,
        host: Host,
        inventory: Inventory,
        should_be_absent: Callable[[Record], bool],
        probe: Callable[[Record], None],
    ) -> None:
        self._probe = probe
        self._host = host
        self._inventory = inventory
        self._should_be_absent = should_be_absent
        self.copies: dict[Record, str] = {}
        """The disks that the last lookup has found, each with a description."""
        self._is_due = False
        self._timer = 0

    def request(self) -> None:
        """Have the next update read the mount table."""
        self._is_due = True
        self.copies = {record: text for record, text in self.copies.items() if record.configured}

    def update(self) -> None:
        """Do a lookup that is due, once the boot strays have been dealt with."""
        if not self._is_due or self._inventory.is_searching:
            return
        self._is_due = False
        disks = (record for record in self._inventory.probed if may_be_disk(record.component))
        records = [record for record in disks if record.component.kind is not Kind.MOUNT]
        self._look_up(list(filter(self._should_be_absent, records)))
        if records:
            delay = RECHECK_INTERVAL if self.copies else LOOKUP_INTERVAL
            self._host.dispatcher.cancel(self._timer)
            self._timer = self._host.dispatcher.call_later(lambda timer: self.request(), delay)

    def _look_up(self, records: list[Record]) -> None:
        context = self._host.context
        try:
            found = find_disks(context.machine, self._inventory, records)
        except OSError as error:  # a known copy still counts
            context.log(LOG_WARNING, f"Cannot look for disks outside cluster control: {error}")
            return
        known = self.copies
        self.copies = {record: f"{record.label} is mounted on {one.places}" for record, one in found.items()}
        for record, text in self.copies.items():
            if record not in known:
                context.log(LOG_WARNING, f"Found outside cluster control: {text}")
                self._probe(record)  # a failover to this node stops only what a probe has found
