"""`aisctl kv`: the key-value store."""

from __future__ import annotations

import gc
import json
import os
import sys
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import click

import libais
from aisexec_ipc import kv as wire
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl._escape import one_line
from aisexec_tools.aisctl.ranges import InRange
from aisexec_tools.common.tables import aligned_columns
from libais import kv
from libais.errors import AccessError, CsException, LibraryError, TimedOutError, TryAgainError

CONNECT_TIMEOUT: Final = 10.0
"""Seconds to wait for a daemon that is starting."""

CALL_TIMEOUT: Final = 30.0
"""Seconds to wait for a daemon that hangs. One that runs answers sooner."""

SHOWN_BYTES: Final = 60
LINES_AT_ONCE: Final = 200
"""A list is printed in parts, because one rare character makes a whole text four times as large."""
NUMBER: Final = InRange(click.IntRange(0, 2**63 - 1))


def _parse_lease(_context: click.Context, _parameter: click.Parameter, text: str | None) -> int:
    try:
        lease = 0 if text is None else int(text, 16)
    except ValueError:
        lease = None
    if lease is None or not -(2**63) <= lease < 2**63:
        raise click.BadParameter(f"{text!r} is not the hexadecimal id of a lease")
    return lease


lease_option = click.option(
    "--lease", metavar="ID", callback=_parse_lease, help="Delete the key when this lease ends."
)
lease_argument = click.argument("lease", metavar="ID", callback=_parse_lease)
prefix_option = click.option("--prefix", is_flag=True, help="Select all keys that begin with KEY.")
revision_option = click.option(
    "--revision", type=NUMBER, default=0, metavar="N", help="Read the store as it was at this revision."
)


def _explained(error: CsException) -> str:
    from aisexec_tools.common.health import with_durable_fault  # imported late, because it slows the start

    return with_durable_fault(str(error))


@contextmanager
def _reporting_failures() -> Iterator[None]:
    try:
        yield
    except kv.OutcomeUnknownError as error:
        raise output.CommandError(_explained(error), details={"outcome_unknown": True}) from None
    except (TryAgainError, TimedOutError) as error:
        raise output.CommandError(_explained(error), output.TEMPORARY) from None
    except (LibraryError, AccessError):
        raise
    except CsException as error:
        raise output.CommandError(str(error)) from None


@contextmanager
def _connect() -> Iterator[kv.Handle]:
    store = kv.Handle(retry_for=CONNECT_TIMEOUT, connect_timeout=CALL_TIMEOUT)
    with store, _reporting_failures(), libais.timeout(CALL_TIMEOUT):
        yield store


@contextmanager
def _without_collections() -> Iterator[None]:
    """Pause garbage collection, which would look at the entries of a long list again and again."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


def _member(name: str, data: bytes) -> dict[str, str | None]:
    """Return the JSON members for a key or a value: its text, or null if it is not UTF-8, and its base64."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        text = None
    return {name: text, f"{name}_base64": b64encode(data).decode()}


def _entry(entry: kv.Entry, *, has_value: bool = True) -> dict[str, Any]:
    return {
        **_member("key", entry.key),
        **(_member("value", entry.value) if has_value else {}),
        "create_revision": entry.create_revision,
        "mod_revision": entry.mod_revision,
        "version": entry.version,
        "lease": f"{entry.lease:x}" if entry.lease else None,
    }


def _table(entries: Sequence[kv.Entry]) -> list[str]:
    """Return the lines of a table, column by column, because a store may have 300,000 keys."""
    keys = [one_line(one.key) for one in entries]
    revisions = [str(one.mod_revision) for one in entries]
    leases = [f"{one.lease:x}" if one.lease else "" for one in entries]
    values = [one_line(one.value[:SHOWN_BYTES]) + "..." * (len(one.value) > SHOWN_BYTES) for one in entries]
    columns = ["key", *keys], ["revision", *revisions], ["lease", *leases], ["value", *values]
    return aligned_columns(columns, width=output.width)


def _value(argument: str | None) -> bytes:
    """Return an argument's bytes, or else standard input. Of too much input, enough is read to refuse it."""
    if argument is not None:
        return os.fsencode(argument)
    if sys.stdin is None or sys.stdin.isatty():
        raise click.UsageError("Give VALUE as an argument, or on standard input.")
    return sys.stdin.buffer.read(wire.REQUEST_BYTES_MAX + 1)


@click.command()
@output.json_option
def status() -> None:
    """Show the revision and the size of the store. The command fails if the store does not serve."""
    with _connect() as store:
        _, header, size = store.call(wire.Status())
    assert isinstance(size, wire.Size)
    document = {
        "revision": header.revision, "compacted": size.compacted, "keys": size.keys, "bytes": size.size,
        "cluster_id": f"{header.cluster:x}",
    }  # fmt: skip
    lines = [
        f"Revision:   {header.revision}",
        f"Compacted:  {f'before revision {size.compacted}' if size.compacted else 'nothing'}",
        f"Keys:       {size.keys} of {wire.KEYS_MAX}",
        f"Bytes:      {size.size} of {wire.STORE_BYTES_MAX}",
        f"Cluster id: {header.cluster:x}",
    ]
    output.result(document, "\n".join(lines))


@click.command()
@click.argument("key")
@revision_option
@click.option("--raw", is_flag=True, help="Write the value's exact bytes, without a line feed.")
@output.json_option
def get(key: str, revision: int, raw: bool) -> None:
    """Print the value of a key. Control characters and bytes that are not UTF-8 are escaped."""
    with _connect() as store:
        entry = store.get(os.fsencode(key), revision=revision)
    if entry is None:
        raise output.CommandError(f"there is no key {key!r}; `aisctl kv list` shows all of them")
    if output.wants_json():
        output.result(_entry(entry))
    elif raw:
        sys.stdout.buffer.write(entry.value)
    else:
        print(output.plain(entry.value.decode("utf-8", "backslashreplace")))


@click.command()
@click.argument("prefix", default="")
@revision_option
@click.option("--limit", type=NUMBER, default=0, metavar="N", help="List only the first N keys.")
@click.option("--keys-only", is_flag=True, help="Leave the values out.")
@output.json_option
@_without_collections()
def list_(prefix: str, revision: int, limit: int, keys_only: bool) -> None:
    """List the keys that begin with PREFIX, or all keys, with the start of their values."""
    with _connect() as store:
        found = store.list(os.fsencode(prefix), limit=limit, revision=revision, keys_only=keys_only)
    if output.wants_json():
        entries = [_entry(one, has_value=not keys_only) for one in found.entries]
        document = {"revision": found.revision, "total": found.total}
        print(output.json_with_rows(document, "entries", entries), flush=True)
        return
    if found.entries:
        lines = [one_line(one.key) for one in found.entries] if keys_only else _table(found.entries)
        for first in range(0, len(lines), LINES_AT_ONCE):
            print("\n".join(lines[first : first + LINES_AT_ONCE]), flush=True)
    if not found.total:
        output.note("There are no such keys." if prefix else "The store is empty.")
    elif len(found.entries) < found.total:
        output.note(f"These are {len(found.entries)} of {found.total} keys.")


@click.command()
@click.argument("key")
@click.argument("value", required=False)
@lease_option
@output.json_option
def put(key: str, value: str | None, lease: int) -> None:
    """Write a key. Without VALUE, the value is read from standard input."""
    data = _value(value)
    with _connect() as store:
        revision = store.put(os.fsencode(key), data, lease=lease)
    output.result({"revision": revision}, f"Written in revision {revision}.")


@click.command()
@click.argument("key")
@prefix_option
@output.yes_option
@output.json_option
def del_(key: str, prefix: bool) -> None:
    """Delete a key. With --prefix, the command asks first. It succeeds if there is nothing to delete."""
    if prefix:
        with _connect() as store:
            total = store.list(os.fsencode(key), limit=1, keys_only=True).total
        output.confirm(f"All keys that begin with {key!r} will be lost ({total} at present). Delete them?")
    with _connect() as store:
        deleted = store.delete(os.fsencode(key), prefix=prefix)
    output.result({"deleted": deleted}, f"Keys deleted: {deleted}.")


@click.command()
@click.argument("key")
@click.argument("value", required=False)
@click.option("--if-value", metavar="OLD", help="The key must have this value.")
@click.option("--if-revision", type=NUMBER, metavar="N", help="The key's last change must be this revision.")
@click.option("--if-absent", is_flag=True, help="The key must not exist.")
@lease_option
@output.json_option
def compare_and_swap(
    key: str, value: str | None, if_value: str | None, if_revision: int | None, if_absent: bool, lease: int
) -> None:
    """Write a key only if it meets one condition. Otherwise nothing changes, and the exit status is 1.

    Without VALUE, the value is read from standard input.
    """
    if [if_value is not None, if_revision is not None, if_absent].count(True) != 1:
        raise click.UsageError("Give exactly one of --if-value, --if-revision and --if-absent.")
    name, data = os.fsencode(key), _value(value)
    if if_value is not None:
        compare = kv.Compare(name, kv.Target.VALUE, value=os.fsencode(if_value))
    else:
        compare = kv.Compare(name, kv.Target.MOD, number=if_revision or 0)
    with _connect() as store:
        succeeded, (found,) = store.transaction([compare], [kv.Put(name, data, lease)], [kv.Range(name)])
    assert isinstance(found, kv.Found)
    if not succeeded:
        current = found.entries[0] if found.entries else None
        state = f"was last written in revision {current.mod_revision}" if current else "does not exist"
        details = {"swapped": False, "current": _entry(current) if current else None}
        text = f"the condition does not hold, so nothing was changed; {key!r} {state}"
        raise output.CommandError(text, details=details)
    output.result({"swapped": True, "revision": found.revision}, f"Written in revision {found.revision}.")


@click.command()
@click.argument("key")
@prefix_option
@click.option("--revision", type=NUMBER, default=0, metavar="N", help="Begin with this revision, not now.")
@click.option("--count", type=NUMBER, default=0, metavar="N", help="Exit after N changes.")
@output.json_option
def watch(key: str, prefix: bool, revision: int, count: int) -> None:
    """Print each change of a key as one line, until interrupted. With --json, each line is a document.

    The watch continues after a restart of the daemon. If it has missed changes that the history no longer
    has, the exit status is 1.
    """
    with (
        libais.connect(timeout=CONNECT_TIMEOUT, on_lost=lambda loss: output.warn(str(loss))) as cluster,
        _reporting_failures(),
        cluster.kv.watch(os.fsencode(key), prefix=prefix, revision=revision) as changes,
    ):
        for number, event in enumerate(changes, 1):
            entry, kind = event.entry, "delete" if event.is_deletion else "put"
            if output.wants_json():
                line = json.dumps({"type": kind, **_entry(entry, has_value=not event.is_deletion)})
            else:
                fields = str(entry.mod_revision), kind, one_line(entry.key), one_line(entry.value)
                line = "\t".join(fields).rstrip("\t")
            print(line, flush=True)
            if number == count:
                return


def _lease(store: kv.Handle, request: wire.Request) -> wire.Lease:
    lease = store.call(request).result
    assert isinstance(lease, wire.Lease)
    return lease


def _no_lease(lease: int) -> output.CommandError:
    return output.CommandError(f"there is no lease {lease:x}; `aisctl kv lease list` shows all of them")


@click.command()
@output.json_option
def lease_list() -> None:
    """List the leases with their time to live, the seconds that are left, and the number of their keys."""
    with _connect() as store:
        known = store.call(wire.ListLeases()).result
        assert isinstance(known, wire.Leases)
        leases = [_lease(store, wire.TimeToLive(one, wants_keys=True)) for one in known.leases]
    rows = [
        {"id": f"{one.lease:x}", "ttl": one.granted, "left": one.ttl, "keys": len(one.keys)}
        for one in leases
        if one.ttl >= 0
    ]
    text = output.table(("id", "ttl", "left", "keys"), [list(map(str, row.values())) for row in rows])
    output.result({"leases": rows}, text or "There are no leases.")


@click.command()
@click.argument("seconds", type=click.IntRange(1, wire.TTL_MAX))
@output.json_option
def lease_grant(seconds: int) -> None:
    """Create a lease that ends after SECONDS, at least 2, unless it is renewed. Print its id."""
    with _connect() as store:
        lease = _lease(store, wire.Grant(seconds))
    output.result({"id": f"{lease.lease:x}", "ttl": lease.ttl}, f"{lease.lease:x}")


@click.command()
@lease_argument
@output.json_option
def lease_renew(lease: int) -> None:
    """Start a lease's time again."""
    with _connect() as store:
        ttl = _lease(store, wire.Renew(lease)).ttl
    if not ttl:
        raise _no_lease(lease)
    output.result({"id": f"{lease:x}", "ttl": ttl}, f"The lease {lease:x} ends in {ttl} s.")


@click.command()
@lease_argument
@output.yes_option
@output.json_option
def lease_revoke(lease: int) -> None:
    """End a lease and delete its keys. The command asks first if there are any."""
    with _connect() as store:
        found = _lease(store, wire.TimeToLive(lease, wants_keys=True))
    if found.ttl < 0:
        output.warn(str(_no_lease(lease)))
        output.result({"id": f"{lease:x}", "revoked": False}, "Nothing was changed.")
        return
    if found.keys:
        output.confirm(f"The keys of lease {lease:x} will be lost ({len(found.keys)} at present). Revoke it?")
    with _connect() as store:
        store.call(wire.Revoke(lease))
    output.result({"id": f"{lease:x}", "revoked": True}, f"The lease {lease:x} is revoked.")
