"""aisexec-bench: measure the local daemon's throughput and latency, and profile its CPU time."""

from __future__ import annotations

import argparse
import contextlib
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from aisexec.version import VERSION
from aisexec_tools.bench.build import client_command
from aisexec_tools.bench.calls import SERVICES, Sizes, listen_for_peer, measure_calls
from aisexec_tools.bench.executives import Executive, choose, running
from aisexec_tools.bench.figures import BenchError, Result
from aisexec_tools.bench.member import Member
from aisexec_tools.bench.profiling import Profile
from aisexec_tools.bench.screen import Screen
from aisexec_tools.bench.wire import HEAD_SIZE, SIZE_MAX, Mode, Senders

SIZES = (64, 320, 1600, 8000, 40_000, 200_000, 1_000_000)
LATENCY_SIZE = 64
GROUP = "aisexec-bench"

DESCRIPTION = (
    "Benchmark the daemon on this machine. cpg works with aisexec and corosync: it measures throughput by"
    " message size and then latency, and checks the content and order of every message. Start"
    " `aisexec-bench cpg --listen` on other nodes first to include them. The other services need aisexec;"
    " for them it measures calls per second and latency. With `aisexec-bench lck --listen` on another node,"
    " lck also measures lock handover."
)

EPILOG = (
    "Exit status: 0 on success; 1 if a message was lost, duplicated, corrupted or reordered, or the"
    " benchmark could not run; 2 on a usage error."
)


def process(text: str) -> str:
    """Validate the argument of --profile, which is a process id or "auto"."""
    if text != "auto" and not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is neither a process id nor auto")
    return text


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser("aisexec-bench", description=DESCRIPTION, epilog=EPILOG)
    add = parser.add_argument
    add("--version", action="version", version=f"aisexec-bench {VERSION}")
    add(
        "service",
        nargs="?",
        choices=["cpg", *SERVICES],
        help="service to measure; omit it to run only --profile",
    )
    add("--size", type=int, nargs="+", metavar="BYTES", help="message sizes to measure")
    add("--seconds", type=float, default=2.0, help="duration of each run (default: %(default)g)")
    add("--warmup", type=float, default=0.5, help="unmeasured seconds before each run (default: %(default)g)")
    only_cpg = parser.add_argument_group("only for cpg").add_argument
    only_cpg("--all", action="store_true", help="all members send, not only this one")
    only_cpg("--rate", type=float, help="also measure latency at this many messages per second")
    only_cpg(
        "--members",
        type=int,
        default=1,
        help="wait until the group has this many members, including this one",
    )
    add(
        "--listen",
        action="store_true",
        help="cpg, lck: take part in another node's benchmark until interrupted",
    )
    only_cpg("--group", default=GROUP, help="group name (default: %(default)s)")
    add(
        "--client",
        choices=["auto", "c", "python"],
        default="auto",
        help="ignored; the C client is always used",
    )
    add("--json", action="store_true", help="print one line of JSON per result instead of tables")
    add(
        "--profile",
        type=process,
        nargs="?",
        const="auto",
        metavar="PID",
        help="profile the daemon during the benchmark, or for --seconds; give PID if several daemons run",
    )
    add("--folded", type=Path, metavar="FILE", help="with --profile: write stacks for flame graph tools")
    return parser


def parse(argv: Sequence[str] | None) -> argparse.Namespace:
    """Parse the command line and fill in the service's default sizes. Exit with status 2 on a usage error."""
    parser = build_parser()
    arguments = parser.parse_args(argv)
    if not arguments.service and not arguments.profile:
        parser.error(f"specify a service (cpg, {', '.join(SERVICES)}), --profile, or both")
    least, sizes = HEAD_SIZE, Sizes(SIZES, SIZE_MAX)
    if arguments.service in SERVICES:
        sizes = SERVICES[arguments.service]
        least = min(1, sizes.largest)
        if arguments.all or arguments.rate or arguments.members > 1:
            parser.error(f"--all, --rate and --members do not apply to {arguments.service}")
        if arguments.listen and arguments.service != "lck":
            parser.error(f"--listen does not apply to {arguments.service}")
        if arguments.size and not sizes.largest:
            parser.error(f"--size does not apply to {arguments.service}")
    arguments.size = arguments.size or sizes.usual
    if not all(least <= size <= sizes.largest for size in arguments.size):
        parser.error(f"--size must be between {least} and {sizes.largest} bytes")
    if arguments.client == "python":
        print("aisexec-bench: --client python is ignored; using the C client", file=sys.stderr)
    return arguments


class Session:
    """Starts benchmark runs through the local client and prints their results."""

    def __init__(self, member: Member, screen: Screen, seconds: float, warmup: float) -> None:
        self._member = member
        self._screen = screen
        self._seconds = seconds
        self._warmup = warmup
        here = running()
        # With several daemons, as in network namespaces, it is unknown which one serves this client.
        self._executive: Executive | None = here[0] if len(here) == 1 else None
        self.error_free = True
        """False once a run has detected a delivery error."""

    def throughput(self, size: int, senders: Senders) -> None:
        """Measure the throughput for one message size and print its row."""
        before = self._cpu()
        result = self._run(Mode.FLOOD, size, 0.0, senders)
        cpu = self._cpu() - before
        per_message = cpu * 1e6 / result.messages if self._executive and result.messages else None
        self._screen.row(
            ("bytes", "messages/s", "MB/s", "CPU us/msg"),
            (
                f"{size}",
                f"{result.rate:.0f}",
                f"{result.megabytes:.2f}",
                "-" if per_message is None else f"{per_message:.1f}",
            ),
        )
        self._record(result, executive_cpu=cpu if self._executive else None)

    def latency(self, mode: Mode, size: int, interval: float) -> None:
        """Measure latency and print a row for each member that shares this machine's clock."""
        result = self._run(mode, size, interval, Senders.ONE)
        own = self._member.node
        if result.behind:
            self._screen.print_text(f"{result.behind} messages could not be sent in time")
        rate = "one by one" if mode == Mode.PING else f"{1 / interval:.0f}/s"
        for node in (own, *result.same_clock(own)):
            latency = result.latency(node)
            self._screen.row(
                ("bytes", "sent", "at node", "p50 us", "p99 us", "p99.9 us", "longest us"),
                (
                    f"{size}",
                    rate,
                    f"{node}",
                    *(f"{latency[name]:.0f}" for name in ("p50", "p99", "p999", "longest")),
                ),
            )
        self._record(result, interval=interval)

    def _cpu(self) -> float:
        return sum(self._executive.cpu()) if self._executive else 0.0

    def _run(self, mode: Mode, size: int, interval: float, senders: Senders) -> Result:
        result = self._member.run(
            mode, size, self._seconds, warmup=self._warmup, interval=interval, senders=senders
        )
        for problem in result.problems():
            self.error_free = False
            print(f"PROBLEM: {size} bytes, {mode.name.lower()}: {problem}", file=sys.stderr)
        return result

    def _record(self, result: Result, **more: Any) -> None:
        self._screen.record(
            mode=result.mode.name.lower(),
            senders=result.senders.name.lower(),
            size=result.size,
            rate=result.rate,
            problems=result.problems(),
            members=[
                {"node": member.node, "pid": member.pid, "rate": member.rate, **member.seen._asdict()}
                for member in result.members
            ],
            **more,
        )


@contextlib.contextmanager
def joined(group: str) -> Iterator[Member]:
    """Start a local client, wait until it has joined the group, and stop it on exit."""
    process = subprocess.Popen(
        client_command(group), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
    )
    member = Member(process)
    try:
        member.wait_ready()
        yield member
    finally:
        member.quit()


def listen(member: Member, screen: Screen) -> None:
    """Stay in the group until interrupted. Raise BenchError if the daemon exits."""
    screen.print_text(f"listening on node {member.node}; press Ctrl-C to stop")
    member.process.wait()
    raise BenchError("the daemon has exited")


def measure(arguments: argparse.Namespace, screen: Screen) -> bool:
    """Run all measurements, and return True if no delivery error was detected."""
    if arguments.service in SERVICES:
        if arguments.listen:
            listen_for_peer(arguments.service, screen)
        measure_calls(arguments.service, arguments.size, arguments.seconds, arguments.warmup, screen)
        return True
    with joined(arguments.group) as member:
        if arguments.listen:
            listen(member, screen)
        if len(member.members()) < arguments.members:
            member.wait_members(arguments.members)
        nodes = ", ".join(str(node) for node, _ in member.members())
        screen.print_text(f"this is node {member.node}; members of the group are on nodes {nodes}")
        session = Session(member, screen, arguments.seconds, arguments.warmup)
        for size in arguments.size:
            session.throughput(size, Senders.ALL if arguments.all else Senders.ONE)
        smallest = min((LATENCY_SIZE, *arguments.size))
        session.latency(Mode.PING, smallest, 0.0)
        if arguments.rate:
            session.latency(Mode.RATE, smallest, 1 / arguments.rate)
        return session.error_free


def run(arguments: argparse.Namespace) -> int:
    """Run the benchmark and the profiler as requested, and return the exit status. Raises BenchError."""
    screen = Screen(as_json=arguments.json)
    if not arguments.profile:
        return 0 if measure(arguments, screen) else 1
    profile = Profile(choose(arguments.profile))
    profile.start()
    try:
        error_free = not arguments.service or measure(arguments, screen)
        if not arguments.service:
            time.sleep(arguments.seconds)
        text = profile.finish()
    finally:
        profile.abandon()
    screen.print_text(f"\n{text}")
    screen.record(profile=text.splitlines())
    if arguments.folded:
        profile.save(arguments.folded)
    return 0 if error_free else 1


def main(argv: Sequence[str] | None = None) -> int:
    """Run aisexec-bench and return its exit status."""
    arguments = parse(argv)
    try:
        return run(arguments)
    except BenchError as error:
        print(f"aisexec-bench: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
