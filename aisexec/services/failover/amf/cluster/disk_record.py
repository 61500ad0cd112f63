"""The file in which a node keeps what it knows about exclusive disks beyond its current amf.conf."""

from __future__ import annotations

import json
from typing import Final

from aisexec.config.types.disk_users import Disk
from aisexec.config.types.mount_units import MountKind
from aisexec.services.base.service import Context
from aisexec.services.failover.amf.messages import MountSource, NodeDisk
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.structure import NamedTuple

DISKS_FILE: Final = "amf_disks"


class DiskRecord(NamedTuple):
    """The file's content. `ExclusiveDisks` describes `new` and `former_hosts`."""

    disks: frozenset[Disk] = frozenset()
    """The disks of the definitions that this node has used last."""
    new: frozenset[Disk] = frozenset()
    former_hosts: frozenset[int] = frozenset()
    sources: tuple[MountSource, ...] = ()
    node_disks: frozenset[NodeDisk] = frozenset()

    def pack(self) -> bytes:
        """Return the record as JSON."""
        disks = sorted((disk.device, sorted(disk.hosts), disk in self.new) for disk in self.disks)
        document = {"disks": disks, "former_hosts": sorted(self.former_hosts), "sources": self.sources}
        return json.dumps(document | {"node_disks": sorted(self.node_disks)}).encode()

    @classmethod
    def unpack(cls, content: bytes) -> DiskRecord:
        """Return the record that `pack` has encoded. Raise ValueError if it is damaged."""
        try:
            document = json.loads(content)
            listed = document["disks"]
            sources = document["sources"]
            disks = {Disk(str(name), frozenset(map(int, hosts))): is_new for name, hosts, is_new in listed}
            return cls(
                frozenset(disks),
                frozenset(disk for disk, is_new in disks.items() if is_new),
                frozenset(map(int, document["former_hosts"])),
                tuple(MountSource(int(node), str(unit), MountKind(kind)) for node, unit, kind in sources),
                frozenset(
                    NodeDisk(int(node), str(service), str(uuid), *map(bool, flags))
                    for node, service, uuid, *flags in document.get("node_disks", ())
                ),
            )
        except (TypeError, LookupError, OverflowError, RecursionError) as error:
            raise ValueError(repr(error)) from None


class DiskFile:
    """Reads the file when the daemon starts, and writes it after each change."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.record = DiskRecord()
        self._is_damaged = False
        try:
            if content := context.machine.load(DISKS_FILE):
                self.record = DiskRecord.unpack(content)
        except ValueError:
            self._is_damaged = True  # a service cannot log while it is being created

    def store(self, record: DiskRecord) -> None:
        """Write the record if it has changed."""
        if self._is_damaged:
            text = f"Replacing the damaged file {DISKS_FILE} in the state directory"
            self._context.log(LOG_WARNING, f"{text}; make sure that no absent node has a disk mounted")
        elif record == self.record:
            return
        self.record = record
        self._is_damaged = False
        if problem := self._context.machine.store(DISKS_FILE, record.pack()):
            text = f"Cannot write {DISKS_FILE}: {problem}; a restart may forget which nodes can have a disk"
            self._context.log(LOG_WARNING, text)
