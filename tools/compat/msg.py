"""List, inspect, purge and remove the message queues of the cluster.

examples:
  aisexec-msg
  aisexec-msg show orders
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence

import libais
from aisexec.version import VERSION
from aisexec_tools.common.health import with_durable_fault
from aisexec_tools.common.queues import CHANGE_TIMEOUT, CONNECT_TIMEOUT, list_groups, list_queues, show
from aisexec_tools.common.running import advice
from libais import msg
from libais.errors import CsException, NotExistError, TimedOutError, TryAgainError

OK, FAILED = 0, 1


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
                with libais.timeout(CHANGE_TIMEOUT):
                    print(f"{messages.purge(parsed.name)} messages dropped")
            elif parsed.action == "unlink":
                with libais.timeout(CHANGE_TIMEOUT):
                    messages.unlink(parsed.name)
            else:
                list_queues(messages)
                list_groups(messages)
            return OK
    except NotExistError:
        print(f"aisexec-msg: there is no queue {parsed.name!r}", file=sys.stderr)
    except (TryAgainError, TimedOutError) as error:
        print(f"aisexec-msg: {with_durable_fault(str(error))}", file=sys.stderr)
    except CsException as error:
        print(f"aisexec-msg: {error}{advice(VERSION)}", file=sys.stderr)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    return FAILED


if __name__ == "__main__":
    sys.exit(main())
