"""List, inspect, purge and remove the message queues of the cluster.

    aisexec-msg
    aisexec-msg show orders
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Sequence

from aisexec.version import VERSION
from aisexec_tools.common.running import advice
from aisexec_tools.common.tables import print_table, shown
from libais import msg
from libais.errors import CsException, NotExistError

OK, FAILED = 0, 1

CONNECT_TIMEOUT = 10.0
"""Seconds to wait for a daemon that is still starting."""

SHOWN_BYTES = 60
"""Bytes of each message's data that `show` prints."""


def build_parser() -> argparse.ArgumentParser:
    """Return the command-line parser."""
    parser = argparse.ArgumentParser("aisexec-msg", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    commands = parser.add_subparsers(dest="action", metavar="ACTION")
    commands.add_parser("list", help="list queues, their readers and message counts, and groups (default)")
    for name, text in (
        ("show", "list a queue's messages in reading order, without removing them"),
        ("purge", "delete all messages in a queue"),
        ("unlink", "remove a queue; an open queue is deleted when its reader closes it"),
    ):
        commands.add_parser(name, help=text).add_argument("name", metavar="NAME", help="queue name")
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit status."""
    parsed = build_parser().parse_args(arguments)
    try:
        with msg.Handle(retry_for=CONNECT_TIMEOUT) as messages:
            if parsed.action == "show":
                show(messages, parsed.name)
            elif parsed.action == "purge":
                print(f"{messages.purge(parsed.name)} messages dropped")
            elif parsed.action == "unlink":
                messages.unlink(parsed.name)
            else:
                list_queues(messages)
                list_groups(messages)
            return OK
    except NotExistError:
        print(f"aisexec-msg: there is no queue {parsed.name!r}", file=sys.stderr)
    except CsException as error:
        print(f"aisexec-msg: {error}{advice(VERSION)}", file=sys.stderr)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    return FAILED


def list_queues(messages: msg.Handle) -> None:
    """Print each queue's reader, its message count for each priority, and the age of its oldest message."""
    now = time.time()
    rows = []
    for queue in messages.queues():
        reader = (str(queue.node), str(queue.pid)) if queue.node else ("-", "-")
        counts = (str(area.messages) if area.size or area.messages else "-" for area in queue.status.areas)
        age = "" if queue.oldest is None else f"{max(0.0, now - queue.oldest):.0f} s"
        rows.append((shown(queue.name), *reader, *counts, age))
    print_table(("queue", "node", "pid", *map(str, range(msg.PRIORITIES)), "oldest"), rows)


def list_groups(messages: msg.Handle) -> None:
    """Print the queue groups, if any, after an empty line."""
    rows = [
        (shown(group.name), group.policy.name.lower().replace("_", " "), " ".join(map(shown, group.queues)))
        for group in messages.groups()
    ]
    if rows:
        print()
    print_table(("group", "policy", "queues"), rows)


def show(messages: msg.Handle, name: str) -> None:
    """Print one line for each message in a queue."""
    rows = []
    for message in messages.browse(name, SHOWN_BYTES):
        sent = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(message.sent))
        sender = shown(message.sender)
        more = "..." if message.size > len(message.data) else ""
        rows.append(
            (
                str(message.priority),
                sent,
                str(message.id.node),
                sender,
                str(message.size),
                shown(message.data) + more,
            )
        )
    print_table(("priority", "sent", "node", "sender", "bytes", "data"), rows)


if __name__ == "__main__":
    sys.exit(main())
