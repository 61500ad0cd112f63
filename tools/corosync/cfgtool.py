"""corosync-cfgtool: show links and nodes, reload the configuration, reopen log files, or stop a daemon."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from enum import Enum, auto

from aisexec_ipc.structure import NamedTuple
from aisexec_tools.corosync import console
from aisexec_tools.corosync.console import EXIT_FAILURE, EXIT_SUCCESS, Failure, print_error
from aisexec_tools.corosync.stock_options import LongOptions, UsageError, number
from libais import cfg, cmap
from libais.errors import CsError, CsException, strerror

HELP = """\
usage: corosync-cfgtool [-i LINK] [-b] -s | -n | -R | -L | -k NODEID | -a NODEID | -H [--force] [--json]

  -s, --status           print the links and their state towards each node
  -b, --brief            with -s: one character per node, in node id order: n for this node,
                         otherwise a digit (1 if enabled, plus 2 if connected)
  -i, --if LINK          accepted but ignored
  -n, --nodes            print the reachable nodes and their links
  -R, --reload           reload corosync.conf on all nodes
  -L, --reopen           reopen the log files on this node
  -k, --kill NODEID      kill the daemon of a node
  -a, --address NODEID   print the addresses of a node
  -H, --shutdown         shut down the daemon on this node, unless a client objects
      --force            with -H: shut down even if a client objects
      --json             print JSON
  -h, --help             print this help
"""

KILL_REASON = "Killed by corosync-cfgtool"
NODEID_MAX = 2**32 - 1
LINKS_MAX = 8
SINGLE_LINK_TRANSPORTS = ("udp", "udpu", "iba", "rdma")
SHUTDOWN_TRIES = 30
LETTERS = "i:snbrRLk:a:hH"
LONG: Mapping[str, str] = {
    "--if": "i",
    "--status": "s",
    "--nodes": "n",
    "--brief": "b",
    "--reload": "R",
    "--reopen": "L",
    "--kill": "k",
    "--address": "a",
    "--shutdown": "H",
    "--force": "",
    "--json": "",
    "--help": "h",
}
"""The short option that each long option stands for."""
WITH_ARGUMENT = ("--if", "--kill", "--address")


class Action(Enum):
    """The action selected on the command line."""

    USAGE = auto()
    LINKS = auto()
    NODES = auto()
    RELOAD = auto()
    REOPEN = auto()
    SHUTDOWN = auto()
    ADDRESSES = auto()
    KILL = auto()


ACTIONS = {
    "s": Action.LINKS,
    "n": Action.NODES,
    "R": Action.RELOAD,
    "L": Action.REOPEN,
    "H": Action.SHUTDOWN,
    "a": Action.ADDRESSES,
    "k": Action.KILL,
}


class CommandLine:
    """The parsed options. If several actions are given, the last one wins."""

    action: Action = Action.USAGE
    brief: bool = False
    force: bool = False
    json: bool = False
    nodeid: int = 0


def parse(arguments: list[str]) -> CommandLine:
    """Parse the command line. Raise Failure at the first invalid option."""
    line = CommandLine()
    long = {word: word in WITH_ARGUMENT for word in LONG}
    try:
        for name, argument in LongOptions(sys.argv[0], arguments, LETTERS, long):
            letter = LONG.get(name) or name
            if letter in ("a", "k"):
                nodeid = number(argument or "", 1, NODEID_MAX)
                if nodeid is None:
                    raise Failure("The nodeid was not valid, try a positive number")
                line.nodeid = nodeid
            line.action = ACTIONS.get(letter, line.action)
            line.brief |= letter == "b"
            line.force |= letter == "--force"
            line.json |= letter == "--json"
    except UsageError as error:
        raise Failure(str(error)) from None
    return line


def connect() -> cfg.Handle:
    """Connect to the cfg service. As in corosync, a failure is reported by its error number."""
    try:
        return cfg.Handle()
    except CsException as error:
        raise Failure(f"Could not initialize corosync configuration API error {int(error.code)}") from None


def connect_by_name() -> cfg.Handle:
    """Connect to the cfg service for -R and -L, for which corosync reports a failure by its error name."""
    try:
        return cfg.Handle()
    except CsException as error:
        raise Failure(
            f"Could not initialize corosync configuration API error {strerror(error.code)}"
        ) from None


def signed(nodeid: int) -> int:
    """Reinterpret a node id as signed, because corosync's tool prints it with %d in some messages."""
    return nodeid - 2**32 if nodeid >= 2**31 else nodeid


# Link and node status.


class Cluster(NamedTuple):
    """The local node id, the sorted node ids, the transport, and the IP protocol of each link."""

    local: int
    transport: str
    nodeids: Sequence[int]
    link_transports: Sequence[str]


def read_cluster(handle: cfg.Handle) -> Cluster:
    """Read the nodes and transports from cmap. Raise Failure if they are unavailable."""
    try:
        keys = cmap.Handle()
    except CsException as error:
        raise Failure(f"Could not initialize corosync cmap API error {int(error.code)}") from None
    with keys:
        transport = string(keys, "totem.transport") or "knet"
        try:
            local = handle.local_get()
        except CsException as error:
            raise Failure(f"Could not get the local node id, the error is: {int(error.code)}") from None
        try:
            found = sorted(node_ids(keys))
        except CsException as error:
            raise Failure(f"Could not get nodelist from cmap. error {int(error.code)}") from None
        if not found:
            raise Failure("No nodes found in nodelist")
        return Cluster(local, transport, found, link_transports(keys, transport))


def string(keys: cmap.Handle, key: str) -> str | None:
    """Return the value of a string key, or None if it cannot be read."""
    try:
        return keys.get_string(key)
    except CsException:
        return None


def node_ids(keys: cmap.Handle) -> list[int]:
    """Return the nodes of the nodelist. Without one, return those that have been members."""
    found = []
    prefix = "nodelist.node."
    with keys.iteration(prefix) as entries:
        for entry in entries:
            place, _, last = entry.key.removeprefix(prefix).partition(".")
            if place.isdecimal() and last == "nodeid" and entry.type == cmap.ValueType.U32:
                found.append(keys.get_uint32(entry.key))
    return found or [int(key.partition(".")[0]) for key in keys.mapping("runtime.members.") if ".ip" in key]


def link_transports(keys: cmap.Handle, transport: str) -> list[str]:
    """Return each link's knet_transport. The default is "udp" with knet, and "" with the other transports."""
    usual = "" if transport in SINGLE_LINK_TRANSPORTS else "udp"
    return [string(keys, f"totem.interface.{n}.knet_transport") or usual for n in range(LINKS_MAX)]


class LinkOfNode(NamedTuple):
    """The state of one link to one node."""

    nodeid: int
    local: bool
    enabled: bool
    connected: bool

    @property
    def digit(self) -> str:
        """The state as the single character that -b prints."""
        return "n" if self.local else str(self.enabled | self.connected << 1)

    @property
    def word(self) -> str:
        """The state as the word that -s prints."""
        if self.local:
            return "localhost"
        return "connected" if self.connected else "disconnected"


class Link(NamedTuple):
    """A local link with its state towards every node, in node id order."""

    link: int
    transport: str
    address: str
    nodes: Sequence[LinkOfNode] = ()


def show_links(handle: cfg.Handle, line: CommandLine) -> int:
    """Print the status of this node's links (-s)."""
    cluster = read_cluster(handle)
    links = read_links(handle, cluster)
    if line.json:
        described = [
            {**link._asdict(), "nodes": [{**node._asdict(), "status": node.word} for node in link.nodes]}
            for link in links
        ]
        document = {"local_nodeid": cluster.local, "transport": cluster.transport, "links": described}
        console.print_json(document)
        return EXIT_SUCCESS
    print(f"Local node ID {cluster.local}, transport {cluster.transport}")
    for link in links:
        print(f"LINK ID {link.link} {link.transport}")
        print(f"\taddr\t= {link.address}")
        if line.brief:
            print("\tstatus\t= " + "".join(node.digit for node in link.nodes))
            continue
        print("\tstatus:")
        for node in link.nodes:
            print(f"\t\tnodeid: {node.nodeid:10}:\t{node.word}")
    return EXIT_SUCCESS


def read_links(handle: cfg.Handle, cluster: Cluster) -> list[Link]:
    """Return the enabled links. They come from the highest remote node, as the local node lists only one."""
    statuses: list[cfg.NodeStatus | None] = []
    for nodeid in cluster.nodeids:
        try:
            statuses.append(handle.node_status_get(nodeid))
        except CsException as error:
            print_error(
                f"Could not get the node status for nodeid {signed(nodeid)}, the error is: {int(error.code)}"
            )
            statuses.append(None)
    others = [at for at, nodeid in enumerate(cluster.nodeids) if nodeid != cluster.local]
    witness = statuses[others[-1] if others else 0]
    # As in corosync's tool, a node that is not in the nodelist takes the first entry for itself.
    local = cluster.nodeids.index(cluster.local) if cluster.local in cluster.nodeids else 0
    return [
        Link(
            seen.link,
            cluster.link_transports[seen.link],
            seen.source,
            [link_of_node(status, seen.link, at == local) for at, status in enumerate(statuses)],
        )
        for seen in (witness.links if witness else ())
        if seen.enabled
    ]


def link_of_node(status: cfg.NodeStatus | None, number: int, local: bool) -> LinkOfNode:
    """Return a link's state towards a node. An unknown status is shown as node 0, disconnected."""
    if status is None:
        return LinkOfNode(0, local, False, False)
    link = status.links[number]
    return LinkOfNode(status.nodeid, local, link.enabled, link.connected)


def show_nodes(handle: cfg.Handle, line: CommandLine) -> int:
    """Print the reachable remote nodes and their links (-n)."""
    cluster = read_cluster(handle)
    reached = []
    for nodeid in cluster.nodeids:
        try:
            status = handle.node_status_get(nodeid)
        except CsException:
            continue
        if status.reachable and status.nodeid != cluster.local:
            reached.append(status)
    if line.json:
        nodes = [
            {**node._asdict(), "links": [link._asdict() for link in node.links if link.enabled]}
            for node in reached
        ]
        document = {"local_nodeid": cluster.local, "transport": cluster.transport, "nodes": nodes}
        console.print_json(document)
        return EXIT_SUCCESS
    print(f"Local node ID {cluster.local}, transport {cluster.transport}")
    knet = cluster.transport not in SINGLE_LINK_TRANSPORTS
    for node in reached:
        print(node_line(node, knet))
        for link in node.links:
            if link.enabled:
                print(link_line(link, cluster.link_transports[link.link], knet))
        print()
    return EXIT_SUCCESS


def node_line(node: cfg.NodeStatus, knet: bool) -> str:
    """Format a node's line for -n."""
    text = f"nodeid: {node.nodeid} reachable"
    text += " remote" if node.remote else ""
    text += " external" if node.external else ""
    if knet and node.onwire_max:  # 0 if the daemon's knet is too old to report versions
        versions = f"{node.onwire_min}, {node.onwire_max}, {node.onwire_version}"
        text += f"   onwire (min/max/cur): {versions}"
    return text


def link_line(link: cfg.LinkStatus, transport: str, knet: bool) -> str:
    """Format a link's line for -n."""
    text = f"   LINK: {link.link} {transport} ({link.source}{'->' if knet else ''}{link.destination}) enabled"
    text += " connected" if link.connected else ""
    text += " dynconnected" if link.dynconnected else ""
    return f"{text} mtu: {link.mtu}"


# Administrative actions.


def outcome(
    line: CommandLine,
    error: CsException | None = None,
    found: Sequence[str] = (),
    warnings: Sequence[str] = (),
) -> None:
    """Print the result of an action if --json was given."""
    if line.json:
        name = None if error is None else strerror(error.code)
        reported = {key: list(lines) for key, lines in (("reasons", found), ("warnings", warnings)) if lines}
        console.print_json({"done": error is None and not found, "error": name, **reported})


def print_text(line: CommandLine, text: str) -> None:
    """Print a line unless --json was given."""
    if not line.json:
        print(text)


def _reasons(handle: cfg.Handle) -> list[str]:
    from aisexec_tools.corosync.reload_report import (
        reasons,  # imported late because it loads the whole configuration package
    )

    return reasons(handle.executive_pid, _unapplied())


def reload_config(line: CommandLine) -> int:
    """Reload the configuration on all nodes (-R). On failure, the exit status is the error number."""
    print_text(line, "Reloading corosync.conf...")
    with connect_by_name() as handle:
        try:
            handle.reload_config()
        except CsException as error:
            found = _reasons(handle) if error.code == CsError.INVALID_PARAM else []
            outcome(line, error, found)
            text = f"Could not reload configuration. Error {strerror(error.code)}"
            raise Failure("\n".join([text, *found]), int(error.code)) from None
    print_text(line, "Done")
    unapplied, warnings = _unapplied(), _lines_of("runtime.aisexec.reload_warnings")
    for warning in () if line.json else warnings:
        print("".join(one if one.isprintable() else "?" for one in warning), file=sys.stderr)
    outcome(line, found=unapplied, warnings=warnings)
    if unapplied:
        print_text(line, f"ERROR from reload: {unapplied[0]} - see syslog for more information")
        raise Failure("corosync.conf might not match the running system", EXIT_FAILURE)
    return EXIT_SUCCESS


def _unapplied() -> list[str]:
    """Return the daemon's message about a valid change that it could not apply, if there is one."""
    lines = _lines_of("config.reload_error_message")
    return [" ".join(lines)] if lines else []


def _lines_of(key: str) -> list[str]:
    """Return the lines of a text in cmap, or none if it cannot be read."""
    try:
        with cmap.Handle() as keys:
            return (string(keys, key) or "").splitlines()
    except CsException:
        return []


def reopen_logs(line: CommandLine) -> int:
    """Reopen the log files (-L). On failure, the exit status is the error number."""
    with connect_by_name() as handle:
        try:
            handle.reopen_log_files()
        except CsException as error:
            outcome(line, error)
            text = f"Could not reopen corosync logging files. Error {strerror(error.code)}"
            raise Failure(text, int(error.code)) from None
    outcome(line)
    return EXIT_SUCCESS


def shut_down(line: CommandLine) -> int:
    """Shut down the local daemon (-H). As in corosync's tool, the exit status is 0 even if that fails."""
    flags = cfg.ShutdownFlag.REGARDLESS if line.force else cfg.ShutdownFlag.REQUEST
    with connect() as handle:
        print_text(line, "Shutting down corosync")
        try:
            console.with_retries(lambda: handle.try_shutdown(flags), SHUTDOWN_TRIES - 1)
        except CsException as error:
            print_error(f"Could not shutdown (error = {int(error.code)})")
            outcome(line, error)
        else:
            outcome(line)
    return EXIT_SUCCESS


def show_addresses(line: CommandLine) -> int:
    """Print a node's addresses on one line (-a)."""
    with connect() as handle:
        try:
            addresses = handle.get_node_addrs_text(line.nodeid)
        except CsException:
            raise Failure(f"Could not get node address for nodeid {signed(line.nodeid)}") from None
    if line.json:
        console.print_json({"nodeid": line.nodeid, "addresses": addresses})
    else:
        print(" ".join(addresses))
    return EXIT_SUCCESS


def kill_node(line: CommandLine) -> int:
    """Kill the daemon of any node in the ring, including this one (-k)."""
    print_text(line, f"Killing node {line.nodeid}")
    with connect() as handle:
        try:
            handle.kill_node(line.nodeid, KILL_REASON)
        except CsException as error:
            outcome(line, error)
            raise Failure(f"Could not kill node (error = {strerror(error.code)})") from None
    outcome(line)
    return EXIT_SUCCESS


def command(arguments: list[str]) -> int:
    """Parse the arguments, run the selected action and return the exit status."""
    line = parse(arguments)
    match line.action:
        case Action.LINKS | Action.NODES:
            with connect() as handle:
                return (show_links if line.action == Action.LINKS else show_nodes)(handle, line)
        case Action.RELOAD:
            return reload_config(line)
        case Action.REOPEN:
            return reopen_logs(line)
        case Action.SHUTDOWN:
            return shut_down(line)
        case Action.ADDRESSES:
            return show_addresses(line)
        case Action.KILL:
            return kill_node(line)
        case Action.USAGE:
            print(HELP, end="")
            return EXIT_SUCCESS


def main(arguments: list[str] | None = None) -> int:
    """Run corosync-cfgtool and return its exit status."""
    return console.run(command, arguments)


if __name__ == "__main__":
    sys.exit(main())
