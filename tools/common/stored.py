"""List, show, back up and restore the durable state in a node's files."""

from __future__ import annotations

import os
import struct
import sys
import time
from collections import UserList
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from hashlib import blake2b
from typing import Final, NamedTuple

from aisexec.config.amf.standby import REPLICAS
from aisexec.config.load import load
from aisexec.host.journal_files import JournalFiles
from aisexec.host.lock import LockError, NodeLock
from aisexec.host.state import StateError, enter_state_directory
from aisexec.host.stored_files import StoredFiles
from aisexec.journal.backup import NUMBER, pack_backup, unpack_backup
from aisexec.journal.offline import read_entries
from aisexec.journal.records import FormatError, segment_header
from aisexec.journal.recovery import DamageError, Value
from aisexec.journal.steps import NewSegment
from aisexec.services.data.ckpt.records import PREFIX as CHECKPOINTS
from aisexec.services.data.ckpt.records import load_checkpoints
from aisexec.services.data.kv import records as kv_records
from aisexec.services.data.kv.persistence import load_store
from aisexec.services.data.kv.replica import REVISION_MAX
from aisexec.services.data.lck.numbers import FILE as LOCK_NUMBERS
from aisexec.services.data.msg.items import MSG_STORED
from aisexec.services.data.msg.records import PREFIX as QUEUES
from aisexec.services.data.msg.records import load_queues
from aisexec.services.durable.codec import pack_record, unpack_record
from aisexec.services.durable.owner import IncompleteError
from aisexec.services.durable.states import Origin
from aisexec.services.durable.writer import POSITION, STATE, VIEW
from aisexec.services.failover.amf.table.admin_state import ADMIN_STATE_FILE
from aisexec.services.failover.amf.table.attributes import ATTRIBUTES_FILE
from aisexec.services.failover.amf.table.restored import restored_attributes
from aisexec_ipc.kv import REVISION_JUMP
from aisexec_ipc.kv_codec import Reader
from aisexec_ipc.layouts.msg import parts_of
from aisexec_tools.common._key_count import count_keys
from aisexec_tools.common.tables import print_table, shown
from libais._common.sa_types import decode
from libais.errors import CsException

SMALL_FILES: Final = (ATTRIBUTES_FILE, ADMIN_STATE_FILE, LOCK_NUMBERS)
"""Other files of the state directory that a backup includes, under keys that start with FILE_PREFIX."""
FILE_PREFIX: Final = b"file/"

READ_ATTEMPTS: Final = 5
"""How often the journal is read before it counts as damaged. A concurrent write can look like damage."""

READ_PAUSE: Final = 0.2
CHECKPOINT: Final = "checkpoint"
QUEUE: Final = "queue"
STORE: Final = "store"
STORE_NAME: Final = b"kv"
HEADS: Final = {CHECKPOINT: "section", QUEUE: "priority", STORE: "key"}
"""The column heading for the names of each kind's parts."""

SHOWN_BYTES: Final = 60
FILE_MODE: Final = 0o600

OUTDATED_LEADER: Final = (
    "Warning: kv.leader_key names the leader from the time of the backup, so Patroni may promote an outdated"
    ' database. Before you start a node, follow "Patroni after a restore" in backup.md of the manual.'
)


class Failure(Exception):
    """A subcommand has failed. The message says what happened and what to do."""


class Part(NamedTuple):
    """A section of a checkpoint, a message of a queue, or a key of the store."""

    name: bytes
    """The section's id, the message's priority, or the key."""
    data: bytes
    changed: int
    """Time of the last change in nanoseconds since 1970. It is 0 for a key, which has none."""


class _Keys(UserList[Part]):
    """The keys of a store, which are decoded only if more than their number and size is needed."""

    def __init__(self, entries: Mapping[bytes, Value], count: int, size: int) -> None:
        self._entries, self._count, self.size = entries, count, size

    def __len__(self) -> int:
        return self._count

    @cached_property
    def data(self) -> list[Part]:  # type: ignore[override]
        return self._decoded(sorted(key for key in self._entries if key.startswith(kv_records.KEY_PREFIX)))

    def named(self, name: str) -> list[Part]:
        """Return a list with the key of this name, if there is one."""
        key = kv_records.KEY_PREFIX + name.encode("utf-8", "surrogateescape")
        return self._decoded([key] if key in self._entries else [])

    def _decoded(self, keys: list[bytes]) -> list[Part]:
        return [Part(*Reader(bytes(self._entries[key])).entry()[:2], 0) for key in keys]


class Item(NamedTuple):
    """A stored checkpoint or queue, or the key-value store."""

    kind: str
    name: bytes
    parts: Sequence[Part]

    @property
    def size(self) -> int:
        """The bytes of data in all parts."""
        return self.parts.size if isinstance(self.parts, _Keys) else sum(len(one.data) for one in self.parts)

    @property
    def times(self) -> list[int]:
        """The times at which the parts have changed. Keys have none."""
        return [] if self.kind == STORE else [part.changed for part in self.parts]


class DaemonStatus(NamedTuple):
    """The conditions, reported by a running daemon, that make this node a poor source for a backup."""

    disk_failure: str = ""
    """The journal's write error, or empty if there is none."""
    stale_because: str = ""
    """Why other nodes may have newer state, as a phrase such as "has no quorum"; empty if they cannot."""
    is_catching_up: bool = False


@contextmanager
def reporting_failures() -> Iterator[None]:
    """Turn the errors of the state directory and its lock into Failure."""
    try:
        yield
    except (StateError, LockError) as error:
        raise Failure(error.text) from None


# Reading stored state.


def state_directory() -> str:
    """Return the state directory that the configuration file sets. Raises Failure."""
    loaded = load()
    if os.path.exists(loaded.path) and not os.access(loaded.path, os.R_OK):
        raise Failure(f"Cannot read {loaded.path}, which names the state directory. Run the command as root.")
    return str(loaded.values.one("system").value("state_dir"))


def read(file: str | None) -> Mapping[bytes, bytes | bytearray]:
    """Return the entries of a backup, or of this node's journal even if that is incomplete."""
    return read_backup(file) if file else read_node(JournalFiles(state_directory()))


def read_backup(path: str) -> dict[bytes, bytes | bytearray]:
    """Return the entries of a backup file, or of the folder of an incomplete journal. Raises Failure."""
    if os.path.isdir(path):
        return _read_kept_journal(path)
    try:
        with open(path, "rb") as file:
            content = file.read()
        if segment_header(content) is None:
            raise Failure(f"{path} is not a backup of durable state, or its header is damaged")
        return unpack_backup(content)
    except OSError as error:
        raise Failure(f"Cannot read {path}: {error.strerror}") from None
    except FormatError as error:
        raise Failure(f"{path} was written by a newer version of aisexec: {error}") from None
    except DamageError as error:
        raise Failure(f"{path} cannot be used: {error}. Use another backup.") from None


def _read_kept_journal(path: str) -> dict[bytes, bytes | bytearray]:
    """Return the entries of a journal's folder as those of a backup, even if they are incomplete."""
    files = JournalFiles(path)
    files.path = path
    entries = read_node(files)
    if VIEW not in entries:
        raise Failure(f"{path} is a directory without a journal. Name a backup file.")
    view, position, _ = unpack_record(entries[VIEW])
    return entries | {VIEW: pack_record(view, position, complete=True)}


def read_node(files: JournalFiles) -> dict[bytes, Value]:
    """Return the entries of a journal, which the daemon may be writing. Raises Failure or StateError."""
    for attempts_left in reversed(range(READ_ATTEMPTS)):
        try:
            entries, damage = read_entries(files.read())
        except StateError:
            if not attempts_left:
                raise
        else:
            if not damage:
                return entries
        time.sleep(READ_PAUSE)
    raise Failure(
        f"The journal in {files.path} is damaged: {damage}. The daemon will fetch the state from the other"
        " nodes when it starts. Use another node or a backup."
    )


def items(entries: Mapping[bytes, bytes | bytearray]) -> list[Item]:
    """Return the checkpoints, the queues and the store in the journal entries, sorted by kind and name."""
    others, size, leases = count_keys(entries, kv_records.KEY_PREFIX)
    checkpoints = {key: value for key, value in others.items() if key.startswith(CHECKPOINTS)}
    found = []
    try:
        loaded = list(load_checkpoints(checkpoints, 0.0))
    except IncompleteError as error:
        raise Failure(f"The stored state lacks {error}. Use another node or backup.") from None
    for checkpoint in loaded:
        parts = [
            Part(key, bytes(each.data or b""), each.last_update) for key, each in checkpoint.sections.items()
        ]
        found.append(Item(CHECKPOINT, checkpoint.name, parts))
    for queue, _ in load_queues({key: value for key, value in others.items() if key.startswith(QUEUES)}):
        parts = [
            _message(priority, item) for priority, area in enumerate(queue.areas) for item in area.messages
        ]
        found.append(Item(QUEUE, queue.name, parts))
    if len(others) < len(entries) or any(key.startswith(kv_records.PREFIX) for key in others):
        try:
            found.append(Item(STORE, STORE_NAME, _keys(entries, others, size, leases)))
        except (KeyError, ValueError, struct.error) as error:
            text = f"The stored state lacks a readable key-value store ({error})"
            raise Failure(f"{text}. Use another node or backup.") from None
    return sorted(found, key=lambda item: item[:2])


def _keys(
    entries: Mapping[bytes, Value], others: Mapping[bytes, Value], size: int, leases: set[int]
) -> Sequence[Part]:
    """Return the store's keys, given the result of `count_keys`. Raises the errors of `load_store`."""
    is_plain = not any(key.startswith((kv_records.KEY_PREFIX, kv_records.TOMBSTONE_PREFIX)) for key in others)
    if is_plain and leases <= load_store(others).leases.keys():
        return _Keys(entries, len(entries) - len(others), size)
    return [Part(entry.key, entry.value, 0) for entry in load_store(entries).entries.values()]


def _message(priority: int, item: bytes) -> Part:
    head = MSG_STORED.unpack(item)
    return Part(b"%d" % priority, parts_of(item, MSG_STORED.size, head.message)[1], head.sent)


def list_items(found: list[Item]) -> None:
    """Print a table with one row for each item."""
    rows = [
        (shown(one.name), one.kind, str(len(one.parts)), str(one.size), local_time(max(one.times, default=0)))
        for one in found
    ]
    print_table(("name", "kind", "parts", "bytes", "changed"), rows)
    if not rows:
        print("No durable checkpoints or queues are stored.")


def items_named(found: list[Item], name: str) -> list[Item]:
    """Return the items with this name. Raises Failure if there is none."""
    named = [item for item in found if decode(item.name) == name]
    if not named:
        raise Failure(f"There is no durable checkpoint or queue named {name!r}")
    return named


def section_data(named: list[Item], section: str) -> bytes:
    """Return the data of a section or a key of the items `named`. Raises Failure."""
    lists = [item.parts for item in named if item.kind != QUEUE]
    sections = [part for some in lists for part in (some.named(section) if isinstance(some, _Keys) else some)]
    data = next((part.data for part in sections if decode(part.name) == section), None)
    if data is None:
        part = "key" if named[0].kind == STORE else "section"
        raise Failure(f"{decode(named[0].name)!r} has no {part} {section!r}")
    return data


def show(found: list[Item], name: str, section: str | None) -> None:
    """Print the parts of the named item, or the raw data of one section. Raises Failure."""
    named = items_named(found, name)
    if section is not None:
        sys.stdout.buffer.write(section_data(named, section))
        return
    for item in named:
        rows = [
            (
                shown(part.name),
                str(len(part.data)),
                local_time(part.changed),
                shown(part.data[:SHOWN_BYTES]) + "..." * (len(part.data) > SHOWN_BYTES),
            )
            for part in item.parts
        ]
        print_table((HEADS[item.kind], "bytes", "changed", "data"), rows, f"The {item.kind} is empty.")


def summary(found: list[Item]) -> str:
    """Return the numbers of checkpoints, queues and, if there is a store, keys as a phrase."""
    kinds = [item.kind for item in found]
    if STORE in kinds:
        keys = len(found[kinds.index(STORE)].parts)
        return f"{kinds.count(CHECKPOINT)} checkpoints, {kinds.count(QUEUE)} queues and {keys} keys"
    return f"{kinds.count(CHECKPOINT)} checkpoints and {kinds.count(QUEUE)} queues"


def local_time(nanoseconds: int) -> str:
    """Format a time in the local time zone. The time 0 gives an empty string."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(nanoseconds / 1e9)) if nanoseconds else ""


# Backups.


def backup(path: str, query_daemon: Callable[[], DaemonStatus], warn: Callable[[str], None]) -> list[Item]:
    """Write a backup of this node's durable state, and return its items. Raises Failure or StateError."""
    state_dir = state_directory()
    status = DaemonStatus()
    with suppress(CsException):  # no daemon is running, so the disk has everything
        status = query_daemon()
    if status.disk_failure:
        text = f"This node's state may be stale, because it cannot write its journal: {status.disk_failure}."
        raise Failure(f"{text} Run the backup on another node.")
    if status.is_catching_up:
        raise Failure("This node is still catching up. Wait for that, or run the backup on another node.")
    entries = read_node(JournalFiles(state_dir))
    if status.stale_because and VIEW not in entries:
        raise Failure(f"This node has no durable state and {status.stale_because}. Back up another node.")
    if status.stale_because:
        warn(f"the backup may be stale: this node {status.stale_because}")
    if VIEW in entries and not unpack_record(entries[VIEW])[2]:
        if STATE not in entries:
            raise Failure("This node is still synchronising durable state. Run the backup on another node.")
        warn("the backup may be stale: it has the state from before this node began to catch up")
        entries[VIEW] = entries[STATE]
    for name in SMALL_FILES:
        with suppress(FileNotFoundError), open(os.path.join(state_dir, name), "rb") as file:
            entries[FILE_PREFIX + name.encode()] = file.read()
    if not entries:
        text = f"Nothing is stored in {state_dir}, so no backup was written."
        raise Failure(f"{text} If the daemon uses another directory, set system.state_dir in corosync.conf.")
    try:
        _write(path, pack_backup(entries, int.from_bytes(os.urandom(8), "little")))
    except OSError as error:
        raise Failure(f"Cannot write {path}: {error.strerror}") from None
    return items(entries)


def backup_summary(path: str, found: list[Item]) -> str:
    """Return the line that confirms a backup."""
    return f"{path}: {summary(found)}, {os.stat(path).st_size} bytes"


def _write(path: str, parts: Iterator[bytes]) -> None:
    """Write a file atomically, so that an older one stays intact until the new one is complete."""
    new = f"{path}.new"
    try:
        with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, FILE_MODE), "wb") as file:
            file.writelines(parts)
            file.flush()
            os.fsync(file.fileno())
        os.replace(new, path)
    except OSError:
        with suppress(OSError):
            os.unlink(new)
        raise


def restore(path: str, confirm: Callable[[list[Item]], None] = lambda _: None) -> list[Item]:
    """Restore a backup on this node, and return its items. Raises Failure, StateError or LockError.

    confirm: gets the items before anything changes, and raises an exception to prevent that.
    """
    entries = read_backup(path)
    restored = items(entries)
    confirm(restored)
    replicated = _replicated_services()
    state_dir = enter_state_directory(state_directory())
    lock = NodeLock(state_dir)
    lock.acquire()
    try:
        files = JournalFiles(state_dir)
        if any(read_entries(files.read())):
            raise Failure(
                f"This node already has durable state in {files.path}. To discard it, move this folder away"
                " on all nodes."
            )
        _store_small_files(entries, replicated)
        if kept := restored_journal(entries):
            content = b"".join(pack_backup(kept, int.from_bytes(os.urandom(8), "little")))
            files.new_segment(NewSegment(NUMBER, content, len(content)))
    except OSError as error:
        raise Failure(f"Cannot write to {state_dir}: {error.strerror}") from None
    finally:
        lock.release()
    return restored


def restored_journal(backup: Mapping[bytes, bytes | bytearray]) -> dict[bytes, bytes | bytearray]:
    """Return the entries of the journal that a restore of this backup writes now."""
    entries = {key: value for key, value in backup.items() if not key.startswith(FILE_PREFIX)}
    if kv_records.HEAD_KEY in entries:
        entries[kv_records.HEAD_KEY] = _advanced(bytes(entries[kv_records.HEAD_KEY]))
    if VIEW in entries:
        view, position, complete = unpack_record(entries[VIEW])
        last = max(position, int.from_bytes(entries.get(POSITION, b""), "little"))
        digest = blake2b(struct.pack("<3Q", *view.number, last), digest_size=8).digest()
        origin = Origin(int.from_bytes(digest, "little") | 1, time.time_ns())
        entries[VIEW] = pack_record(view, position, complete=complete, origin=origin)
    return entries


def _advanced(head: bytes) -> bytes:
    """Return the head of a store whose revision is ahead of all that clients have seen since the backup.

    A fixed jump would reuse revisions when one backup is restored twice, so the clock is a lower bound. In
    nanoseconds, it also outruns the jumps of `go-on`. The nodes get different heads that way, and agree on
    one by a transfer before they serve.
    The cluster id changes because the term can go back, which etcd's clients accept only from a new cluster.
    """
    store = kv_records.empty_store(head)
    store.revision = max(store.revision + REVISION_JUMP, min(time.time_ns(), REVISION_MAX))
    digest = blake2b(kv_records.pack_head(store), digest_size=8).digest()
    store.cluster = int.from_bytes(digest, "little") >> 1 | 1
    return kv_records.pack_head(store, version=kv_records.HEAD.unpack_from(head)[0])


def restore_summary(found: list[Item]) -> str:
    """Return the text that confirms a restore."""
    line = f"{summary(found)}. Restore the same backup on all nodes, then start them."
    return f"{line}\n{OUTDATED_LEADER}" if load().values.one("kv").value("leader_key") else line


def _replicated_services() -> list[str]:
    """Return the names of the services in amf.conf that have replicas."""
    amf = load().amf
    services = amf.named("service") if amf else ()
    return [service.name for service in services if any(item.key in REPLICAS for item in service.items)]


def restored_file(name: str, own: bytes, saved: bytes, replicated: Sequence[str]) -> bytes:
    """Return what replaces the node's `own` version of one of SMALL_FILES, or b"" if it stays."""
    if name == LOCK_NUMBERS:  # fencing tokens must never decrease
        return max(saved, own, key=lambda encoded: int.from_bytes(encoded, "little"))
    return restored_attributes(own, saved, replicated, time.time_ns()) if name == ATTRIBUTES_FILE else saved


def _store_small_files(entries: Mapping[bytes, bytes | bytearray], replicated: Sequence[str]) -> None:
    """Write the backup's SMALL_FILES to the current directory."""
    failures: list[str] = []
    files = StoredFiles(failures.append)
    for name in SMALL_FILES:
        saved = bytes(entries.get(FILE_PREFIX + name.encode(), b""))
        if content := restored_file(name, files.load(name), saved, replicated):
            files.store(name, content)
    files.close()
    if failures:
        raise Failure(failures[0])
    if not all(map(files.is_synced, SMALL_FILES)):
        reason = files.writer.writes().error or "the disk does not answer"
        raise Failure(f"Cannot write to {os.getcwd()}: {reason}")
