"""corosync-quorumtool: show and set quorum, with the options, output and exit statuses of corosync 3.1.

It adds --json, and --what-if, which predicts quorum after the loss of given nodes.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from enum import Enum

from aisexec_tools.corosync import console
from aisexec_tools.corosync.quorum_report import json_nodes, json_status, nodes_text, status_text
from aisexec_tools.corosync.quorum_state import Session, Status, ToolError, failed
from aisexec_tools.corosync.stock_options import Options, UsageError, number
from libais import quorum
from libais.errors import CsError, CsException, strerror

PROGRAM = "corosync-quorumtool"
EXIT_FAILURE = 1
EXIT_NOT_QUORATE = 2
INT_MAX = (1 << 31) - 1
UINT_MAX = (1 << 32) - 1

USAGE = f"""\
usage: {PROGRAM} [-s | -l | -m | -v VOTES [-n NODEID] | -e EXPECTED | -f | --what-if NODES]
                           [-a] [-i] [-H] [-p] [-o a|n|i] [--json]

  -s             print the quorum status and the members (default)
  -l             print only the members
  -m             print the quorum status now and after every change
  -v VOTES       set the votes of a node *
  -n NODEID      with -v: the node to change (default: this node)
  -e EXPECTED    set the cluster's expected votes *
  -f             forcibly unregister the quorum device, DANGEROUS *
  --what-if NODES
                 predict quorum if these nodes leave (comma-separated names or ids) *
  -a             show all addresses of each node, not just the first
  -i             show addresses instead of names
  -H             show node ids in hexadecimal
  -p             for scripts: print the same columns with or without a quorum device
  -o a|n|i       sort the members by address, name or id
  --json         print JSON; with -m, one line per change
  -h             print this help
  -V             print the version

  * requires the quorum provider votequorum
"""


class Action(Enum):
    """The action selected on the command line. The last one given wins."""

    SHOW_STATUS = "s"
    SHOW_NODES = "l"
    MONITOR = "m"
    SET_VOTES = "v"
    SET_EXPECTED = "e"
    UNREGISTER_QDEVICE = "f"
    WHAT_IF = "--what-if"


class Request:
    """The parsed command line."""

    action: Action = Action.SHOW_STATUS
    votes: int = 0
    nodeid: int | None = None
    hexadecimal: bool = False
    numeric: bool = False
    every_address: bool = False
    parsable: bool = False
    order: str = "a"
    json: bool = False
    gone: str = ""


class Finished(Exception):
    """Raised during parsing for a usage error, or for an option such as -h that needs no daemon."""

    def __init__(self, status: int, text: str = "", error: str = "") -> None:
        super().__init__(error)
        self.status = status
        self.text = text
        self.error = error


def main(arguments: list[str] | None = None) -> int:
    """Run corosync-quorumtool and return its exit status."""
    return console.run(command, arguments)


def command(arguments: Sequence[str]) -> int:
    """Parse the arguments, run the selected action and return the exit status."""
    try:
        request = parse_arguments(arguments)
    except Finished as end:
        sys.stdout.write(end.text)
        if end.error:
            print(end.error, file=sys.stderr)
        return end.status
    try:
        with Session(console.print_error) as session:
            return Tool(session, request).run()
    except ToolError as error:
        return _fail(error, request)


def _fail(error: ToolError, request: Request) -> int:
    console.print_error(str(error))
    if request.json:
        code = error.cause.code if error.cause else CsError.INVALID_PARAM
        detail = error.cause.what if error.cause else ""
        reported = {"code": int(code), "name": strerror(code), "text": str(error), "detail": detail}
        _write_json({"error": reported})
    return EXIT_FAILURE


def parse_arguments(arguments: Sequence[str]) -> Request:
    """Parse the command line in the order that corosync's tool does. Raise Finished to exit early."""
    request = Request()
    letters = "VHaslpmfe:v:hin:o:"
    try:
        for option in Options(PROGRAM, arguments, letters, {"--json": False, "--what-if": True}):
            _apply(request, option.name, option.argument or "")
    except UsageError as error:
        raise Finished(EXIT_FAILURE, USAGE, str(error)) from None
    return request


def _apply(request: Request, name: str, argument: str) -> None:
    match name:
        case "s" | "l" | "m" | "f":
            request.action = Action(name)
        case "a":
            request.every_address = True
        case "i":
            request.numeric = True
        case "H":
            request.hexadecimal = True
        case "p":
            request.parsable = True
        case "e":
            text = "New expected votes value was not valid, try a positive number"
            request.votes = _number(argument, 1, INT_MAX, text)
            request.action = Action.SET_EXPECTED
        case "n":
            request.nodeid = _number(
                argument, 1, UINT_MAX, "The nodeid was not valid, try a positive number"
            )
        case "v":
            text = "New votes value was not valid, try a positive number or zero"
            request.votes = _number(argument, 0, INT_MAX, text)
            request.action = Action.SET_VOTES
        case "o":
            if argument not in ("a", "i", "n"):
                text = "Invalid ordering option. valid orders are a(address), i(node ID) or n(name)"
                raise Finished(EXIT_FAILURE, error=text)
            request.order = argument
        case "--json":
            request.json = True
        case "--what-if":
            request.gone = argument
            request.action = Action.WHAT_IF
        case "V":
            raise Finished(0, f"{PROGRAM} version: {package_version()}\n")
        case _:
            raise Finished(0, USAGE)


def _number(text: str, least: int, most: int, complaint: str) -> int:
    value = number(text, least, most)
    if value is None:
        raise Finished(EXIT_FAILURE, error=complaint)
    return value


def package_version() -> str:
    """Return the version of the installed aisexec package, or "0" if it is not installed."""
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version("aisexec")
    except PackageNotFoundError:
        return "0"


class Tool:
    """Carries out one request over an open session."""

    def __init__(self, session: Session, request: Request) -> None:
        self.session = session
        self.request = request

    def run(self) -> int:
        """Run the requested action and return the exit status. Raise ToolError on failure."""
        actions = {
            Action.SHOW_STATUS: self.show_status,
            Action.SHOW_NODES: self.show_nodes,
            Action.MONITOR: self.monitor,
            Action.SET_VOTES: self.set_votes,
            Action.SET_EXPECTED: self.set_expected,
            Action.UNREGISTER_QDEVICE: self.unregister_qdevice,
            Action.WHAT_IF: self.what_if,
        }
        return actions[self.request.action]()

    # Status output.

    def show_status(self) -> int:
        """Print the quorum status (-s). Return 0 if quorate and 2 if not."""
        try:
            quorate = self.session.quorum.getquorate()
        except CsException as error:
            raise failed("Unable to get cluster quorate status", error) from None
        view = self.session.view()
        try:
            self.session.quorum.trackstop()
        except CsException as error:
            self.session.print_error(f"Unable to stop quorum status tracking: {strerror(error.code)}")
        # corosync's tool fails without a provider. With --json, report the status anyway.
        if self.session.configured or not self.request.json:
            self.session.track_votes(quorum.Track.CURRENT)
        status = self.session.status(view, quorate)
        self._show(status)
        if self.session.votequorum is not None and status.local is None:
            return EXIT_FAILURE
        return 0 if quorate else EXIT_NOT_QUORATE

    def _show(self, status: Status) -> None:
        self._name(status)
        if self.request.json:
            _write_json(json_status(status, self.session))
        else:
            sys.stdout.write(
                status_text(
                    status,
                    self.session,
                    hexadecimal=self.request.hexadecimal,
                    parsable=self.request.parsable,
                    order=self.request.order,
                )
            )
        sys.stdout.flush()

    def _name(self, status: Status) -> None:
        names = self.session.names()
        for node in status.nodes:
            node.name = self.session.label(
                node.nodeid, names, numeric=self.request.numeric, every=self.request.every_address
            )

    def show_nodes(self) -> int:
        """Print the members (-l)."""
        view = self.session.view()
        nodes = self.session.members(view)
        status = Status(view.quorate, view.ring_id, list(view.members), nodes=nodes)
        self._name(status)
        if self.request.json:
            _write_json({"nodes": json_nodes(status, self.session)})
        else:
            sys.stdout.write(
                nodes_text(
                    status.nodes,
                    self.session,
                    hexadecimal=self.request.hexadecimal,
                    parsable=self.request.parsable,
                    order=self.request.order,
                )
            )
        return 0

    def monitor(self) -> int:
        """Print the status now and after every change until the daemon exits (-m)."""
        if not self.session.configured:
            if not self.request.json:
                print("\nQuorum is not configured - cannot monitor", flush=True)
            return self.show_status()
        self.session.track(quorum.Track.CHANGES)
        while True:
            view = self.session.next_view()
            self.session.follow_ring()
            self._show(self.session.status(view))
            if not self.request.json:
                print(flush=True)

    # Changing votes.

    def set_votes(self) -> int:
        """Set the votes of the node given with -n, or of this node (-v)."""
        handle = self.session.votequorum
        if handle is None:
            raise ToolError("You cannot change node votes, corosync is not using votequorum")
        nodeid = self.session.local_nodeid if self.request.nodeid is None else self.request.nodeid
        try:
            handle.setvotes(nodeid, self.request.votes)
        except CsException as error:
            raise failed(f"Unable to set votes {self.request.votes} for nodeid: {nodeid}", error) from None
        return self._done(nodeid=nodeid, votes=self.request.votes)

    def set_expected(self) -> int:
        """Set the cluster's expected votes (-e)."""
        handle = self.session.votequorum
        if handle is None:
            raise ToolError("You cannot change expected votes, corosync is not using votequorum")
        try:
            handle.setexpected(self.request.votes)
        except CsException as error:
            raise failed("Unable to set expected votes", error) from None
        return self._done(expected_votes=self.request.votes)

    def unregister_qdevice(self) -> int:
        """Unregister this node's quorum device (-f)."""
        handle = self.session.votequorum
        if handle is None:
            raise ToolError("You cannot unregister quorum device, corosync is not using votequorum")
        try:
            info = handle.getinfo(self.session.local_nodeid)
        except CsException as error:
            raise failed("Unable to get quorum device info", error) from None
        registered = bool(info.flags & info.flags.QDEVICE_REGISTERED)
        try:
            if registered:
                handle.qdevice_unregister(info.qdevice_name)
        except CsException as error:
            raise failed("Unable to unregister quorum device", error) from None
        return self._done(unregistered=info.qdevice_name if registered else None)

    def _done(self, **what: object) -> int:
        if self.request.json:
            _write_json({"done": what})
        return 0

    # Prediction.

    def what_if(self) -> int:
        """Print the prediction. Return 0 if the remaining nodes are certain to be quorate, otherwise 2."""
        if self.session.votequorum is None:
            raise ToolError("You cannot ask what happens to quorum, corosync is not using votequorum")
        from aisexec_tools.corosync.what_if import UnknownNodeError, consider
        from aisexec_tools.corosync.what_if_state import gather
        from aisexec_tools.corosync.what_if_words import as_json, explain

        situation = gather(self.session)
        try:
            verdict = consider(situation, [word for word in self.request.gone.split(",") if word])
        except UnknownNodeError as error:
            raise ToolError(str(error)) from None
        if self.request.json:
            _write_json(as_json(verdict))
        else:
            print("\n".join(explain(verdict)))
        return 0 if verdict.remaining.quorate else EXIT_NOT_QUORATE


def _write_json(value: object) -> None:
    import json

    print(json.dumps(value), flush=True)


if __name__ == "__main__":
    sys.exit(main())
