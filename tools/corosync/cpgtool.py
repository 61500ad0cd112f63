"""corosync-cpgtool: list the cluster's process groups and their members."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable
from dataclasses import dataclass

from aisexec_tools.corosync import console
from aisexec_tools.corosync.console import EXIT_SUCCESS, Failure
from aisexec_tools.corosync.stock_options import Options, UsageError
from libais import cfg, cpg
from libais.errors import CsException

HELP = """\
usage: corosync-cpgtool [-d DELIMITER] [-e] [-n] [--json] [-h]

  -d DELIMITER   print one line per member: group, process id and node id, separated by this character
  -e             do not escape unprintable characters in names as \\xNN
  -n             print the names of the groups only
  --json         print JSON
  -h, --help     print this help
"""


@dataclass
class CommandLine:
    """The parsed options. `delimiter` is one byte or empty."""

    delimiter: str = ""
    escape: bool = True
    names_only: bool = False
    json: bool = False
    help: bool = False


def parse(arguments: list[str]) -> CommandLine:
    """Parse the command line, ignoring anything after -h. Raise Failure at the first invalid option."""
    line = CommandLine()
    try:
        for name, argument in Options(sys.argv[0], arguments, "hd:ne", {"--help": False, "--json": False}):
            match name:
                case "h" | "--help":
                    line.help = True
                    return line
                case "d" if argument:
                    line.delimiter = os.fsdecode(os.fsencode(argument)[:1])
                case "n":
                    line.names_only = True
                case "e":
                    line.escape = False
                case "--json":
                    line.json = True
    except UsageError as error:
        raise Failure(str(error)) from None
    return line


def shown(group: str, escape: bool) -> str:
    """Return a group name for display, escaped if `escape` is set."""
    return console.escaped(group.encode("utf-8", "surrogateescape")) if escape else group


def addresses(handle: cfg.Handle, nodeid: int) -> list[str]:
    """Return a node's addresses, or [] if they are unknown."""
    try:
        return [str(address) for address in handle.get_node_addrs(nodeid)]
    except CsException:
        return []


def iteration(handle: cpg.Handle, kind: cpg.IterationType) -> cpg.Iteration:
    """Start iterating over the groups. Raise Failure if the daemon refuses."""
    try:
        return handle.iteration(kind)
    except CsException as error:
        raise Failure(f"Cannot initialize cpg iterator error {int(error.code)}") from None


def print_names(handle: cpg.Handle, line: CommandLine) -> None:
    """Print the group names, one per line, or on one line with the delimiter after each."""
    end = line.delimiter or "\n"
    try:
        for entry in iteration(handle, cpg.IterationType.NAME_ONLY):
            print(shown(entry.group, line.escape), end=end)
    except CsException:
        pass  # like corosync's tool, keep the partial output and report nothing
    if line.delimiter:
        print()


def print_members(entries: Iterable[cpg.GroupEntry], nodes: cfg.Handle, line: CommandLine) -> None:
    """Print each group name followed by its members."""
    print(f"Group Name\t{'PID':>10}\t{'Node ID':>10}")
    group = ""
    for entry in entries:
        if entry.group != group:
            group = entry.group
            print(shown(group, line.escape))
        print(f"\t\t{entry.pid:10}\t{entry.nodeid:10} ({' '.join(addresses(nodes, entry.nodeid))})")


def print_table(entries: Iterable[cpg.GroupEntry], line: CommandLine) -> None:
    """Print one delimited line per member."""
    print(line.delimiter.join(("GRP_NAME", "PID", "NODEID")))
    for entry in entries:
        print(line.delimiter.join((shown(entry.group, line.escape), str(entry.pid), str(entry.nodeid))))


def print_json(entries: Iterable[cpg.GroupEntry], nodes: cfg.Handle) -> None:
    """Print the groups and their members as JSON."""
    groups: dict[str, list[dict[str, object]]] = {}
    for entry in entries:
        member = {"nodeid": entry.nodeid, "pid": entry.pid, "addresses": addresses(nodes, entry.nodeid)}
        groups.setdefault(entry.group, []).append(member)
    console.print_json({"groups": [{"name": name, "members": groups[name]} for name in groups]})


def print_full(handle: cpg.Handle, nodes: cfg.Handle, line: CommandLine) -> None:
    """Print all groups and members in the format that the options select."""
    entries = iteration(handle, cpg.IterationType.ALL)
    try:
        if line.json:
            print_json(entries, nodes)
        elif line.delimiter:
            print_table(entries, line)
        else:
            print_members(entries, nodes, line)
    except CsException as error:
        raise Failure(f"cpg iteration error {int(error.code)}") from None


def command(arguments: list[str]) -> int:
    """Parse the arguments, print the groups and return the exit status."""
    line = parse(arguments)
    if line.help:
        print(HELP, end="")
        return EXIT_SUCCESS
    try:
        handle = cpg.Handle()
    except CsException as error:
        raise Failure(f"Could not initialize corosync cpg API error {int(error.code)}") from None
    with handle:
        try:
            nodes = cfg.Handle()
        except CsException as error:
            raise Failure(
                f"Could not initialize corosync configuration API error {int(error.code)}"
            ) from None
        with nodes:
            if line.names_only and line.json:
                names = [entry.group for entry in iteration(handle, cpg.IterationType.NAME_ONLY)]
                console.print_json({"groups": [{"name": name} for name in names]})
            elif line.names_only:
                print_names(handle, line)
            else:
                print_full(handle, nodes, line)
    return EXIT_SUCCESS


def main(arguments: list[str] | None = None) -> int:
    """Run corosync-cpgtool and return its exit status."""
    return console.run(command, arguments)


if __name__ == "__main__":
    sys.exit(main())
