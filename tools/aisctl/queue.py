"""`aisctl queue`: message queues."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import click

import libais
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.entities import require_quorum
from aisexec_tools.common import queues
from aisexec_tools.common.health import with_durable_fault
from libais import msg
from libais._common.sa_types import decode
from libais.errors import NoQuorumError, NotExistError, TimedOutError, TryAgainError
from libais.msg._holders import Holder, holders


@contextmanager
def _connect(name: str = "") -> Iterator[msg.Handle]:
    """Connect to the daemon for a command about the queue `name`."""
    try:
        with msg.Handle(retry_for=queues.CONNECT_TIMEOUT) as messages:
            yield messages
    except NotExistError:
        raise output.CommandError(
            f"there is no queue {name!r}; `aisctl queue list` shows all of them"
        ) from None
    except NoQuorumError:
        raise
    except TryAgainError:
        text = "the queues cannot be used now; `aisctl status` shows what the cluster is waiting for"
        raise output.CommandError(with_durable_fault(text), output.TEMPORARY) from None
    except TimedOutError:
        text = "the cluster has not confirmed the command in time; it may still take effect"
        raise output.CommandError(with_durable_fault(text), details={"outcome_unknown": True}) from None


@click.command()
@output.json_option
def list_() -> None:
    """List the queues with their readers and the number of messages of each priority, and the groups."""
    with _connect() as messages:
        if not output.wants_json():
            queues.list_queues(messages)
            queues.list_groups(messages)
            return
        groups = [
            {
                "name": decode(group.name),
                "policy": group.policy.name.lower(),
                "queues": list(map(decode, group.queues)),
            }
            for group in messages.groups()
        ]
        output.result({"queues": list(map(_queue, messages.queues())), "groups": groups})


def _queue(queue: msg.Listed) -> dict[str, Any]:
    return {
        "name": decode(queue.name),
        "reader": {"nodeid": queue.node, "pid": queue.pid} if queue.node else None,
        "messages": [area.messages for area in queue.status.areas],
        "oldest": queue.oldest,
    }


@click.command()
@click.argument("name")
@output.json_option
def show(name: str) -> None:
    """List a queue's messages in reading order, with the start of their data. Nothing is removed.

    For a job that a worker holds, it shows the worker's node and pid, and for how long it has held the job.
    """
    with _connect(name) as messages:
        if not output.wants_json():
            queues.show(messages, name)
            return
        held = holders(messages, name)
        found = [
            {
                "priority": message.priority, "sent": message.sent, "nodeid": message.id.node,
                "sender": decode(message.sender), "bytes": message.size,
                "start_base64": b64encode(message.data).decode(), "holder": _holder(held.get(message.id)),
            }
            for message in messages.browse(name, queues.SHOWN_BYTES)
        ]  # fmt: skip
    output.result({"name": name, "messages": found})


def _holder(holder: Holder | None) -> dict[str, Any] | None:
    return None if holder is None else {"nodeid": holder.node, "pid": holder.pid, "seconds": holder.seconds}


@click.command()
@click.argument("name")
@click.option("--from", "dead_letter", metavar="QUEUE", help="The dead-letter queue (default: NAME.dead).")
@output.json_option
def requeue(name: str, dead_letter: str | None) -> None:
    """Move the dead letters of the work queue NAME back to its end. Those that have no room stay."""
    dead_letter = dead_letter or f"{name}.dead"
    for queue_name in (name, dead_letter):
        with _connect(queue_name) as messages:
            messages.status(queue_name)  # opening a work queue would create it
    with _connect(name) as messages, messages.work_queue(name, durable=False) as jobs:
        try:
            moved = jobs.requeue(dead_letter)
        except NotExistError:
            raise output.CommandError(f"{dead_letter!r} is not a work queue") from None
    output.result({"name": name, "from": dead_letter, "moved": moved}, f"Jobs moved to {name!r}: {moved}.")


def _confirm(messages: msg.Handle, name: str, question: str) -> None:
    found = next((queue for queue in messages.queues() if decode(queue.name) == name), None)
    if found is None:
        raise NotExistError(name)
    count = sum(area.messages for area in found.status.areas)
    output.confirm(f"The unread messages of {name!r} will be lost ({count} at present). {question}")


@click.command()
@click.argument("name")
@output.yes_option
@output.json_option
def purge(name: str) -> None:
    """Delete all messages in a queue. This loses data."""
    with _connect(name) as messages:
        _confirm(messages, name, "Delete them?")
        with libais.timeout(queues.CHANGE_TIMEOUT):
            dropped = messages.purge(name)
    output.result({"name": name, "dropped": dropped}, f"Messages deleted: {dropped}.")


@click.command()
@click.argument("name")
@output.yes_option
@output.json_option
def remove(name: str) -> None:
    """Remove a queue and its messages, when its reader has closed it. This loses data.
    """
    with _connect(name) as messages:
        try:
            _confirm(messages, name, "Remove the queue?")
            with libais.timeout(queues.CHANGE_TIMEOUT):
                messages.unlink(name)
        except NotExistError:
            require_quorum()
            output.warn(f"there is no queue {name!r}")
            output.result({"name": name, "removed": False}, "Nothing was changed.")
            return
    output.result({"name": name, "removed": True}, f"The queue {name!r} is removed.")
