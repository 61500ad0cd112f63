"""The commands of aisexec-state that read and write what a node has stored: list, show, backup, restore."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from aisexec.config import load
from aisexec.host.journal_files import JournalFiles
from aisexec.host.lock import LockError, NodeLock
from aisexec.host.state import StateError, enter_state_directory
from aisexec.host.stored_files import StoredFiles
from aisexec.journal.backup import NUMBER, pack_backup, unpack_backup
from aisexec.journal.records import FormatError, segment_header
from aisexec.journal.recovery import DamageError, Recovered, recover
from aisexec.journal.steps import NewSegment
from aisexec.services.amf.attributes import FILE as AMF_ATTRIBUTES
from aisexec.services.amf.orders import FILE as AMF_ORDERS
from aisexec.services.ckpt.records import PREFIX as CHECKPOINTS
from aisexec.services.ckpt.records import load_checkpoints
from aisexec.services.durable.messages import unpack_record
from aisexec.services.durable.owner import IncompleteError
from aisexec.services.durable.saving import VIEW
from aisexec.services.lck.numbers import FILE as LOCK_NUMBERS
from aisexec.services.msg.messages import MSG_STORED
from aisexec.services.msg.records import PREFIX as QUEUES
from aisexec.services.msg.records import load_queues
from aisexec_ipc.layouts.msg import parts_of
from libais._sa_types import decode
from libais.errors import CsException

from .tables import print_table, shown

COMMANDS: Final = {
    "list": "what this node has stored",
    "show": "one item of it, or the data of one of its sections as it is",
    "backup": "write all of it to a file, while the cluster runs",
    "restore": "store what is in a backup on this node, which has nothing and does not run",
}

SMALL_FILES: Final = (AMF_ATTRIBUTES, AMF_ORDERS, LOCK_NUMBERS)
"""Of the state directory; a backup has them as keys with this prefix:"""
FILE_PREFIX: Final = b"file/"

READ_ATTEMPTS: Final = 5
"""What is read while an executive writes it may look damaged."""

READ_PAUSE: Final = 0.2
CHECKPOINT: Final = "checkpoint"
QUEUE: Final = "queue"
HEADS: Final = {CHECKPOINT: "section", QUEUE: "priority"}
"""What the names of their parts are."""

SHOWN_BYTES: Final = 60
FILE_MODE: Final = 0o600


class Failure(Exception):
    """Says what happened and what to do."""


class Part(NamedTuple):
    """A section of a checkpoint, or a message of a queue."""

    name: bytes
    """Of a message: its priority."""
    data: bytes
    changed: int
    """Nanoseconds since 1970."""


class Item(NamedTuple):
    """Something that programs know by its name."""

    kind: str
    name: bytes
    parts: list[Part]


def add_commands(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """To those of aisexec-state."""
    for name, text in COMMANDS.items():
        command = commands.add_parser(name, help=text, description=text)
        if name == "show":
            command.add_argument("name", metavar="NAME")
            command.add_argument("section", metavar="SECTION", nargs="?")
        if name in ("list", "show"):
            command.add_argument("--file", metavar="FILE", help="a backup, instead of this node's state")
        else:
            command.add_argument("file", metavar="FILE")


class Running(NamedTuple):
    """What an executive says."""

    disk_failure: str = ""
    """Why its disk takes nothing."""
    behind: str = ""
    """Why others may have a newer state."""


def run(parsed: argparse.Namespace, ask: Callable[[], Running]) -> None:
    """Raises Failure."""
    try:
        if parsed.action == "backup":
            backup(parsed.file, ask)
        elif parsed.action == "restore":
            restore(parsed.file)
        elif parsed.action == "show":
            show(items(read(parsed.file)), parsed.name, parsed.section)
        else:
            list_items(items(read(parsed.file)))
    except (StateError, LockError) as error:
        raise Failure(error.text) from None


# What is there.


def state_directory() -> str:
    """As the configuration has it."""
    return str(load().values.one("system").value("state_dir"))


def read(file: str | None) -> Mapping[bytes, bytes | bytearray]:
    """Of a backup, or of this node, whole or not.  Raises Failure and StateError."""
    return read_backup(file) if file else read_node(JournalFiles(state_directory())).entries


def read_backup(path: str) -> dict[bytes, bytes | bytearray]:
    """Raises Failure."""
    try:
        with open(path, "rb") as file:
            content = file.read()
        if segment_header(content) is None:
            raise Failure(f"{path} is no backup of durable state, or its beginning is damaged")
        return unpack_backup(content)
    except OSError as error:
        raise Failure(f"Cannot read {path}: {error.strerror}") from None
    except FormatError as error:
        raise Failure(f"{path} was written by a newer version of aisexec: {error}") from None
    except DamageError as error:
        raise Failure(f"{path} cannot be used: {error}. Take another backup.") from None


def read_node(files: JournalFiles) -> Recovered:
    """Also while an executive writes.  Raises Failure and StateError."""
    for attempts_left in reversed(range(READ_ATTEMPTS)):
        try:
            found = recover(files.read())
        except StateError:
            if not attempts_left:
                raise
        else:
            if not found.damage:
                return found
            damage = found.damage
        time.sleep(READ_PAUSE)
    raise Failure(
        f"What this node has stored in {files.path} is damaged: {damage}. When its executive starts, it takes"
        " the state from the other nodes. Use another node, or a backup."
    )


def items(entries: Mapping[bytes, bytes | bytearray]) -> list[Item]:
    """By kind and name."""
    checkpoints = {key: value for key, value in entries.items() if key.startswith(CHECKPOINTS)}
    found = []
    try:
        loaded = list(load_checkpoints(checkpoints, 0.0))
    except IncompleteError as error:
        raise Failure(f"What is stored lacks {error}. Use another node, or another backup.") from None
    for one in loaded:
        parts = [Part(key, bytes(each.data or b""), each.last_update) for key, each in one.sections.items()]
        found.append(Item(CHECKPOINT, one.name, parts))
    for queue, _ in load_queues({key: value for key, value in entries.items() if key.startswith(QUEUES)}):
        parts = [
            _message(priority, item) for priority, area in enumerate(queue.areas) for item in area.messages
        ]
        found.append(Item(QUEUE, queue.name, parts))
    return sorted(found, key=lambda item: item[:2])


def _message(priority: int, item: bytes) -> Part:
    head = MSG_STORED.unpack(item)
    return Part(b"%d" % priority, parts_of(item, MSG_STORED.size, head.message)[1], head.sent)


def list_items(found: list[Item]) -> None:
    """A line for each."""
    rows = [
        (
            shown(item.name),
            item.kind,
            str(len(item.parts)),
            str(sum(len(part.data) for part in item.parts)),
            moment(max((part.changed for part in item.parts), default=0)),
        )
        for item in found
    ]
    print_table(("name", "kind", "parts", "bytes", "changed"), rows)
    if not rows:
        print("Nothing durable is stored.")


def show(found: list[Item], name: str, section: str | None) -> None:
    """Its parts, or the data of a section.  Raises Failure."""
    named = [item for item in found if decode(item.name) == name]
    if not named:
        raise Failure(f"Nothing durable is called {name!r}")
    if section is not None:
        sections = [part for item in named if item.kind == CHECKPOINT for part in item.parts]
        data = next((part.data for part in sections if decode(part.name) == section), None)
        if data is None:
            raise Failure(f"{name!r} has no section {section!r}")
        sys.stdout.buffer.write(data)
        return
    for item in named:
        rows = [
            (
                shown(part.name),
                str(len(part.data)),
                moment(part.changed),
                shown(part.data[:SHOWN_BYTES]) + "..." * (len(part.data) > SHOWN_BYTES),
            )
            for part in item.parts
        ]
        print_table((HEADS[item.kind], "bytes", "changed", "data"), rows)


def counted(found: list[Item]) -> str:
    """How many of each kind."""
    kinds = [item.kind for item in found]
    return f"{kinds.count(CHECKPOINT)} checkpoints and {kinds.count(QUEUE)} queues"


def moment(nanoseconds: int) -> str:
    """On the clock of this place."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(nanoseconds / 1e9)) if nanoseconds else ""


# Backups.


def backup(path: str, ask: Callable[[], Running]) -> None:
    """Raises Failure and StateError."""
    state_dir = state_directory()
    running = Running()
    with suppress(CsException):  # it does not run: what is on the disk is all that there is
        running = ask()
    if running.disk_failure:
        text = f"The disk of this node takes nothing, so what it has may be old: {running.disk_failure}."
        raise Failure(f"{text} Back up another node.")
    entries = read_node(JournalFiles(state_dir)).entries
    if running.behind and VIEW not in entries:
        raise Failure(f"This node has no durable state, and {running.behind}. Back up another one.")
    if running.behind:
        print(f"aisexec-state: what this node has may be old: it {running.behind}", file=sys.stderr)
    if VIEW in entries and not unpack_record(entries[VIEW])[2]:
        raise Failure("This node has not got all durable state from the others yet. Back up another one.")
    for name in SMALL_FILES:
        with suppress(FileNotFoundError), open(os.path.join(state_dir, name), "rb") as file:
            entries[FILE_PREFIX + name.encode()] = file.read()
    if not entries:
        raise Failure(f"Nothing is stored in {state_dir}")
    try:
        _write(path, pack_backup(entries, int.from_bytes(os.urandom(8), "little")))
    except OSError as error:
        raise Failure(f"Cannot write {path}: {error.strerror}") from None
    print(f"{path}: {counted(items(entries))}, {os.stat(path).st_size} bytes")


def _write(path: str, parts: Iterator[bytes]) -> None:
    """An older file of this name stays until the new one is whole."""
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


def restore(path: str) -> None:
    """Raises Failure, StateError and LockError."""
    entries = read_backup(path)
    state_dir = enter_state_directory(state_directory())
    lock = NodeLock(state_dir)
    lock.acquire()
    try:
        files = JournalFiles(state_dir)
        found = recover(files.read())
        if found.entries or found.damage:
            raise Failure(
                f"This node has durable state, in {files.path}. If that is not needed any more, on no node,"
                " move this folder away on all of them."
            )
        _store_small_files(entries)
        kept = {key: value for key, value in entries.items() if not key.startswith(FILE_PREFIX)}
        if kept:
            content = b"".join(pack_backup(kept, int.from_bytes(os.urandom(8), "little")))
            files.new_segment(NewSegment(NUMBER, content, len(content)))
    except OSError as error:
        raise Failure(f"Cannot write to {state_dir}: {error.strerror}") from None
    finally:
        lock.release()
    print(f"{counted(items(kept))}. Restore the same backup on all nodes, then start them.")


def _store_small_files(entries: Mapping[bytes, bytes | bytearray]) -> None:
    """In the current directory."""
    failures: list[str] = []
    files = StoredFiles(failures.append)
    for name in SMALL_FILES:
        content = bytes(entries.get(FILE_PREFIX + name.encode(), b""))
        if name == LOCK_NUMBERS:  # they never go back
            content = max(content, files.load(name), key=lambda one: int.from_bytes(one, "little"))
        if content:
            files.store(name, content)
    files.close()
    if failures:
        raise Failure(f"Cannot write {failures[0]}")
