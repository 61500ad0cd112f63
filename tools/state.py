"""State that outlives a power cut: does the cluster go on with it, and if not, for whom does it wait?

aisexec-state
aisexec-state go-on
aisexec-state list
aisexec-state show NAME [SECTION]
aisexec-state backup FILE
aisexec-state restore FILE
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Sequence
from contextlib import suppress

from aisexec_ipc.state_keys import AWAITED_KEY, DISK_KEY, GO_ON_KEY, in_words
from libais import cmap, quorum
from libais.errors import CsException, NotExistError

from . import stored

OK, FAILED = 0, 1

CONNECT_PATIENCE = 10.0
"""Seconds to wait for an executive that starts."""

GO_ON_PATIENCE = 10.0
"""Seconds until the nodes have agreed."""


def build_parser() -> argparse.ArgumentParser:
    """All options."""
    parser = argparse.ArgumentParser("aisexec-state", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    commands = parser.add_subparsers(dest="action", metavar="ACTION")
    commands.add_parser("status", help="whether it goes on (the default); exit status 1 if not")
    text = "do not wait for nodes that are gone for good: what only they have is lost"
    commands.add_parser("go-on", help=text)
    stored.add_commands(commands)
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """The command."""
    parsed = build_parser().parse_args(arguments)
    try:
        if parsed.action in stored.COMMANDS:
            stored.run(parsed, ask)
            return OK
        with cmap.Handle(retry_for=CONNECT_PATIENCE) as keys:
            return go_on(keys) if parsed.action == "go-on" else show(keys)
    except (CsException, stored.Failure) as error:
        print(f"aisexec-state: {error}", file=sys.stderr)
        return FAILED


def ask() -> stored.Running:
    """An executive that runs."""
    with cmap.Handle() as keys:
        failure, nodes = _text(keys, DISK_KEY), _text(keys, AWAITED_KEY)
    if nodes:
        return stored.Running(failure, f"waits for {in_words(nodes)}")
    with suppress(CsException), quorum.Handle() as votes:
        if not votes.getquorate():
            return stored.Running(failure, "has no quorum")
    return stored.Running(failure)


def show(keys: cmap.Handle) -> int:
    """In words."""
    nodes, failure = _text(keys, AWAITED_KEY), _text(keys, DISK_KEY)
    if failure:
        print(f"The disk of this node takes nothing: {failure}")
    if nodes:
        print(f"Durable state waits for {in_words(nodes)}, which may have a newer one.")
        print("If that is gone for good: aisexec-state go-on")
    elif not failure:
        print("Nobody is waited for.")
    return FAILED if nodes or failure else OK


def go_on(keys: cmap.Handle) -> int:
    """With what there is."""
    nodes = _text(keys, AWAITED_KEY)
    if not nodes:
        print("Nobody is waited for.")
        return OK
    keys.set_string(GO_ON_KEY, nodes)
    deadline = time.monotonic() + GO_ON_PATIENCE
    while _text(keys, AWAITED_KEY):
        if time.monotonic() > deadline:
            print("aisexec-state: the nodes have not gone on; the log says more", file=sys.stderr)
            return FAILED
        time.sleep(0.1)
    print(f"Durable state goes on without what {in_words(nodes)} may have.")
    return OK


def _text(keys: cmap.Handle, key: str) -> str:
    try:
        return keys.get_string(key)
    except NotExistError:
        return ""


if __name__ == "__main__":
    sys.exit(main())
