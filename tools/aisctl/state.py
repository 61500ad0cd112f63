"""`aisctl state`: the checkpoints, queues and keys that survive a power cut."""

from __future__ import annotations

import os
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import click

from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.status import advice_lines
from aisexec_tools.common import stored
from aisexec_tools.common.durable import (
    CONNECT_TIMEOUT,
    PATRONI_WARNING,
    awaited_nodes,
    given_up,
    has_leader_key,
    kept_state,
    query_daemon,
    resume_without,
)
from aisexec_tools.common.health import Health, read_health
from libais import cmap
from libais._common.sa_types import decode

backup_file = click.Path(dir_okay=False, readable=False)
backup_source = click.Path(readable=False)
file_option = click.option(
    "--file", type=backup_source, metavar="FILE", help="Read this backup, not the node's state."
)


@contextmanager
def _reporting_failures() -> Iterator[None]:
    try:
        with stored.reporting_failures():
            yield
    except stored.Failure as error:
        raise output.CommandError(str(error)) from None


@click.command()
@output.json_option
def status() -> int:
    """Show whether programs can use durable state. The exit status is 1 if they cannot, or a disk fails."""
    durable = read_health(services=False).durable
    output.result(durable.as_json(), "\n".join(line.text for line in advice_lines(durable)))
    return output.FAILED if durable.state.exit_status else output.OK


@click.command()
@output.yes_option
@output.json_option
def go_on() -> None:
    """Resume durable state without the absent nodes that it waits for. This can lose data.

    Data that only those nodes have is lost, even if it was acknowledged. Use it only if they will never
    return. It needs quorum.

    If the cluster waits because only some nodes have restored a backup, the command chooses the state of the
    node on which it runs. The nodes with another state keep their journals aside.
    """
    with _reporting_failures(), cmap.Handle(retry_for=CONNECT_TIMEOUT) as keys:
        kept, nodes = kept_state(keys), awaited_nodes(keys)
        if not nodes:
            durable = read_health(services=False).durable
            if durable.state is Health.FAILED:
                raise stored.Failure(f"Nothing was changed. {durable.reason} {durable.next_step}")
            output.result(
                {"changed": False}, "Durable state is not waiting for any node. Nothing was changed."
            )
            return
        what = given_up(keys, nodes)
        if kept is not None:
            output.note(kept.describe())
        if has_leader_key(keys):
            output.note(PATRONI_WARNING)
        output.confirm(f"Data that no member has will be lost permanently. Resume without {what}?")
        if kept_state(keys) != kept:
            raise stored.Failure("The members have changed, so nothing was done. Run the command again.")
        shown = kept and {name: getattr(kept, name) for name in ("node", "keys", "checkpoints", "messages")}
        output.result({"changed": True, "kept": shown}, resume_without(keys, nodes))


def _summaries(items: Sequence[stored.Item]) -> list[dict[str, Any]]:
    return [
        {
            "name": decode(item.name),
            "kind": item.kind,
            "parts": len(item.parts),
            "bytes": item.size,
            "changed": max((time / 1e9 for time in item.times if time), default=None),
        }
        for item in items
    ]


@click.command()
@file_option
@output.json_option
def list_(file: str | None) -> None:
    """List the checkpoints, queues and the key-value store on this node's disk. The daemon need not run."""
    with _reporting_failures():
        items = stored.items(stored.read(file))
    if output.wants_json():
        output.result({"items": _summaries(items)})
    else:
        stored.list_items(items)


@click.command()
@click.argument("name")
@click.argument("section", required=False)
@file_option
@output.json_option
def show(name: str, section: str | None, file: str | None) -> None:
    """List the sections of a checkpoint or the messages of a queue. With SECTION, print its raw data.

    For the key-value store, NAME is kv and SECTION is a key.
    """
    with _reporting_failures():
        items = stored.items_named(stored.items(stored.read(file)), name)
        if not output.wants_json():
            stored.show(items, name, section)
        elif section is not None:
            data = b64encode(stored.section_data(items, section)).decode()
            output.result({"name": name, "section": section, "data_base64": data})
        else:
            parts = [
                {
                    "kind": item.kind, "name": decode(part.name), "bytes": len(part.data),
                    "changed": part.changed / 1e9 or None,
                    "start_base64": b64encode(part.data[: stored.SHOWN_BYTES]).decode(),
                }
                for item in items
                for part in item.parts
            ]  # fmt: skip
            output.result({"name": name, "parts": parts})


@click.command()
@click.argument("file", type=backup_file)
@output.yes_option
@output.json_option
def backup(file: str) -> None:
    """Write this node's durable state to a file that only its owner can read. The cluster may keep running.

    The file also has the fencing tokens of locks and the administrative settings. The command asks before it
    replaces a file.
    """
    if os.path.lexists(file):
        output.confirm(f"{file} exists. Replace it?")
    with _reporting_failures():
        items = stored.backup(file, query_daemon, output.warn)
    output.result({"file": file, "items": _summaries(items)}, stored.backup_summary(file, items))


@click.command()
@click.argument("file", type=backup_source)
@output.yes_option
@output.json_option
def restore(file: str) -> None:
    """Restore a backup on this node, whose daemon must be stopped and which must have no durable state.

    Restore the same backup on all nodes before you start any of them. The key-value store gets a new
    cluster id, and a revision that is ahead of all earlier ones.
    """

    def confirm(items: list[stored.Item]) -> None:
        found = stored.summary(items)
        output.confirm(f"{file} has {found}, and replaces this node's administrative settings. Restore it?")

    with _reporting_failures():
        items = stored.restore(file, confirm)
    output.result({"file": file, "items": _summaries(items)}, stored.restore_summary(items))


def is_durable_state_waiting() -> bool:
    """Return True if durable state waits for a node or for `go-on`."""
    with cmap.Handle() as keys:
        return bool(awaited_nodes(keys))
