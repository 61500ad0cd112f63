"""Serve Prometheus metrics and a status page for the cluster."""

from __future__ import annotations

import argparse
import signal
import ssl
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.exposition import choose_encoder

from aisexec_tools.corosync import console
from aisexec_tools.corosync.quorumtool import package_version
from aisexec_tools.monitoring.exporter.active import Active
from aisexec_tools.monitoring.exporter.history import FILE, History, read
from aisexec_tools.monitoring.exporter.page import Page
from aisexec_tools.monitoring.exporter.report import WHEN, as_json, as_text, moment
from aisexec_tools.monitoring.exporter.server import ACTIVE, METRICS, Answer, Request, Route, Server
from aisexec_tools.monitoring.exporter.watcher import Watcher

PROGRAM: Final = "aisexec-exporter"
ADDRESS: Final = "127.0.0.1"
PORT: Final = 9674
STATE_DIR: Final = "/var/lib/corosync"

EXPOSED: Final = """\
{url} has no authentication: anyone who can reach it sees node, client and lock names and the failure\
 history. Use a firewall to admit only Prometheus, load balancers and your administrators{more}."""
OPEN: Final = ". Traffic is not encrypted; use --certificate and --key for TLS"


def main(arguments: list[str] | None = None) -> int:
    """Run the command; see aisexec-exporter(8)."""
    return console.run(command, arguments)


def command(arguments: Sequence[str]) -> int:
    """Parse the arguments, run the server or the report, and return the exit status."""
    options = _parser().parse_args(arguments)
    return print_report(options) if options.action == "report" else serve(options)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(PROGRAM, description=__doc__, allow_abbrev=False)
    add = parser.add_argument
    add("--address", default=ADDRESS, help=f"address to listen on (default: {ADDRESS})")
    add("--port", type=int, default=PORT, help=f"port to listen on (default: {PORT})")
    add(
        "--name",
        action="append",
        default=[],
        metavar="HOST",
        help="additional host name to accept, such as that of a reverse proxy; repeatable",
    )
    add("--certificate", metavar="FILE", help="TLS certificate chain in PEM format")
    add("--key", metavar="FILE", help="TLS private key, if it is not in the certificate file")
    state_dir = f"directory of the event history (default: {STATE_DIR})"
    add("--state-dir", default=STATE_DIR, metavar="DIRECTORY", help=state_dir)
    add("-V", "--version", action="version", version=f"{PROGRAM} {package_version()}")
    actions = parser.add_subparsers(dest="action", metavar="ACTION")
    report = actions.add_parser("report", help="print the event history and exit", allow_abbrev=False)
    since = f"start of the report (default: yesterday): {WHEN}"
    report.add_argument("--since", type=_moment, default="yesterday", metavar="WHEN", help=since)
    # Accept --state-dir after the subcommand, too.
    report.add_argument("--state-dir", default=argparse.SUPPRESS, metavar="DIRECTORY", help=state_dir)
    report.add_argument("--json", action="store_true", help="print the events as JSON")
    return parser


def _moment(text: str) -> float:
    try:
        return moment(text, time.time())
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def print_report(options: argparse.Namespace) -> int:
    """Print the recorded events since --since."""
    path = Path(options.state_dir, FILE)
    try:
        events = [each for each in read(path) if each.clock >= options.since]
    except FileNotFoundError:
        raise console.Failure(
            f"{PROGRAM}: {path} does not exist; to record events, run `systemctl enable --now {PROGRAM}`"
        ) from None
    except OSError as error:
        raise console.Failure(f"{PROGRAM}: cannot read the event history: {error}") from None
    if options.json:
        print(as_json(events))
    else:
        print("\n".join(as_text(events)) if events else "No events in this period.")
    return console.EXIT_SUCCESS


def serve(options: argparse.Namespace) -> int:
    """Serve the page and the metrics until a signal stops the process."""
    # A browser that disconnects must not kill the exporter.
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)
    context = _context(options.certificate, options.key)
    routes: dict[str, Route] = {}
    try:
        server = Server(options.address, options.port, routes, context, options.name)
    except (OSError, OverflowError) as error:
        raise console.Failure(
            f"{PROGRAM}: cannot listen on {options.address} port {options.port}: {error}"
        ) from None
    try:
        watcher = Watcher(History(Path(options.state_dir, FILE)))
    except OSError as error:
        raise console.Failure(
            f"{PROGRAM}: cannot write the event history: {error}; see --state-dir"
        ) from None
    page = Page(watcher)
    routes |= {"/": page.page, "/live": page.live, METRICS: _metrics(watcher), ACTIVE: Active().answer}
    watcher.start()
    print(f"{PROGRAM}: {server.url}", flush=True)
    if not server.is_loopback:
        console.print_error(f"{PROGRAM}: " + EXPOSED.format(url=server.url, more="" if context else OPEN))
    server.serve_forever()
    return console.EXIT_SUCCESS


def _metrics(watcher: Watcher) -> Route:
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    registry.register(watcher)

    def answer(request: Request) -> Answer:
        encode, kind = choose_encoder(request.accept)
        return Answer(encode(registry), kind)

    return answer


def _context(certificate: str | None, key: str | None) -> ssl.SSLContext | None:
    if certificate is None:
        if key is not None:
            raise console.Failure(f"{PROGRAM}: --key requires --certificate")
        return None
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    try:
        context.load_cert_chain(certificate, key)
    except (OSError, ssl.SSLError) as error:
        raise console.Failure(f"{PROGRAM}: cannot use {certificate} for TLS: {error}") from None
    return context


if __name__ == "__main__":
    sys.exit(main())
