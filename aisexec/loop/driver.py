"""The daemon's event loop: gevent wakes the runner, and the driver carries out effects on this machine."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Protocol, cast

import gevent
import gevent.event

from aisexec.diagnostics._timing import Timing
from aisexec.diagnostics.counters import flatten
from aisexec.exit_codes import ExitCode
from aisexec.exit_limits import DRAIN_TIME
from aisexec.icmap import Icmap
from aisexec.journal.steps import Step
from aisexec.loop._kernel import Kernel
from aisexec.loop.effects import HostEffects, LogLine
from aisexec.loop.garbage import Garbage
from aisexec.loop.reconfiguring import Configuration, NoConfiguration, Reconfiguring
from aisexec.loop.statistics import Statistics, derived
from aisexec.net.base import Transport
from aisexec.node.context import Buffers
from aisexec.node.effects import Respond
from aisexec.node.executive import Executive
from aisexec.services.base.programs import ProgramEvent
from aisexec.totem.types import LOG_NOTICE
from aisexec.turn.runner import Loop, Runner
from aisexec_ipc.server.server import Server


class Storage(Protocol):
    """Stable storage of the ring id."""

    def store(self, seq: int) -> str | None:
        """Write the ring sequence number. Return None, or an error message."""


class Watcher(Protocol):
    """A watcher of the gevent loop, such as a timer."""

    def start(self, callback: Callable[[], object]) -> object: ...
    def stop(self) -> object: ...
    def close(self) -> object: ...


class Driver:
    """Runs one node's executive on gevent, with real sockets and clients."""

    def __init__(
        self,
        make_executive: Callable[[Buffers], Executive],
        transport: Transport,
        storage: Storage,
        log: LogLine,
        *,
        on_membership: Callable[[str], object] = lambda text: None,
        sysv: bool = False,
        garbage: Garbage | None = None,
        configuration: Configuration | None = None,
        reopen_logs: Callable[[], bool] = lambda: True,
        store_expected_votes: Callable[[int], str | None] = lambda votes: None,
        write_journal: Callable[[Step], None] = lambda step: None,
        poll_journal: Callable[[], None] = lambda: None,
        journal_descriptor: Callable[[], int] = lambda: -1,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create the executive and its runner.

        * `on_membership` gets a status line whenever services have synchronised on a new ring.
        * `reopen_logs` reopens the log files, and returns False if one could not be opened.
        * `store_expected_votes` returns None or an error message.
        * `write_journal` starts a background write, which ends with a call of journal_written().
        * `poll_journal` makes that call at once if the write has finished.
        * `journal_descriptor` returns a descriptor that is readable by then.
        """
        self._executive = executive = make_executive(self)
        self._transport = transport
        self.store_ring_id = storage.store
        self.log = log
        self.reopen_logs = reopen_logs
        self.store_expected_votes = store_expected_votes
        self.write_journal, self.poll_journal = write_journal, poll_journal
        self.journal_descriptor = journal_descriptor
        self.report_membership = on_membership
        self._loop = loop = gevent.get_hub().loop
        self._garbage = garbage = garbage or Garbage()
        self.clock = clock
        self._timing = timing = Timing(lambda: garbage.seconds, clock)
        self._reconfiguring = Reconfiguring(
            executive, configuration or NoConfiguration(), lambda: self.runner.carry_out()
        )
        self.environment = Kernel(clock)
        """The turn's clock and access to client sockets."""
        self.carry_out = HostEffects(executive, transport, self._reconfiguring, self).carry_out
        self.runner = runner = Runner(
            executive,
            transport,
            self.environment,
            cast("Loop", loop),
            lambda handler: Server(
                loop,
                list(executive.connections.by_socket),
                handler,
                log=lambda priority, text: log("MAIN", priority, text),
                sysv=sysv,
                failed=self.failed,
                is_application=lambda creds: executive.connections.is_application(creds.uid, creds.gid),
            ),
            timing,
            garbage,
            self,
        )
        self._server = runner.server
        executive.statistics.source = Statistics(self.counters, runner)
        self._stopwatches: list[Watcher] = []
        self._started = False
        self._stopping = False
        self.exit_code = 0
        self.stop_requested = gevent.event.Event()
        self.finished = gevent.event.Event()

    @property
    def map(self) -> Icmap:
        """The executive's configuration map."""
        return self._executive.map

    # Start and shutdown.

    def start(self) -> None:
        """Open the network and client sockets, and start looking for other nodes.

        Raise NetError, or OSError with a message that says which IPC name is in use.
        """
        self.runner.load()
        self._transport.start(self.runner.network_ready)
        if self._stopping:  # shut down while waiting for a port or an address
            self._transport.close()
            return
        self._started = True
        try:
            self._server.start()
        except OSError:
            self._transport.close()
            raise
        self._watch_loop()
        self._reconfiguring.start()
        self.runner.start()

    def _watch_loop(self) -> None:
        # These run first after the loop has polled its sockets, and last before it polls again.
        wakes, sleeps = self._loop.check(ref=False, priority=2), self._loop.prepare(ref=False, priority=-2)
        wakes.start(self._timing.wakes)
        sleeps.start(self._timing.sleeps)
        self._stopwatches += wakes, sleeps
        self._timing.wakes()  # reading the journal and waiting for an address were no gap of the loop

    def shut_down(self, reason: str, exit_code: int = 0, *, leave: bool = True) -> None:
        """Log `reason`, leave the ring unless `leave` is False, close the clients and set `finished`.

        Only a call without `leave` cuts a shutdown short, because systemd sends two signals for each restart.
        """
        if self._stopping or (leave and self.stop_requested.is_set()):
            return
        self.stop_requested.set()
        self.exit_code = exit_code
        self.log("MAIN", LOG_NOTICE, reason)
        if not self._started:
            self._stopping = True
            self.finished.set()
            return
        if leave:
            self.runner.leave(self._end, awaits_transfers=not exit_code)
            return
        self._end()

    @property
    def is_leaving(self) -> bool:
        """True while a shutdown waits for a transfer, or for the services to stop."""
        return self.stop_requested.is_set() and not self._stopping

    def _end(self) -> None:
        self._stopping = self.runner.stopped = True
        self._reconfiguring.stop_lookups()
        self._transport.close()
        self._give_clients_time(self.clock() + DRAIN_TIME)

    def _give_clients_time(self, deadline: float) -> None:
        if not self._server.idle() and self.clock() < deadline:
            self._loop.timer(0.01).start(lambda: self._give_clients_time(deadline))
            return
        self._server.stop()
        self._reconfiguring.stop()
        self.runner.stop()
        for watcher in self._stopwatches:
            watcher.stop()
        self.finished.set()

    def failed(self, error: Exception) -> None:
        """Shut down after an internal error, because this node's state may now differ from the others'.

        The loop would not call the failed watcher again, and an unresponsive member is worse than a missing
        one.
        """
        try:
            gevent.get_hub().handle_error(self, type(error), error, error.__traceback__)
        finally:  # The report needs memory and a thread, whose lack may have caused the error.
            self.shut_down(
                "Internal error (see above): exiting; the other nodes continue running. Please report it.",
                ExitCode.FATAL_ERROR,
                leave=False,
            )

    def shut_down_soon(self, reason: str, exit_code: int, *, leave: bool) -> None:
        """Schedule shut_down() for the next iteration of the loop."""
        self._loop.run_callback(lambda: self.shut_down(reason, exit_code, leave=leave))

    def respond(self, answer: Respond) -> None:
        """Send a response to a client."""
        self.runner.effects.send_to_clients(answer)

    def program_event(self, event: ProgramEvent) -> None:
        """Pass an event from the guard to the executive."""
        self.runner.program_event(event)

    def journal_written(self, error: str | None) -> None:
        """Tell the executive that a journal write has finished; `error` says why it failed, if it did."""
        self.runner.journal_written(error)

    def counters(self) -> Iterator[tuple[str, int]]:
        """Yield the key and value of every statistic."""
        yield from flatten("stats.srp", self._executive.totem.stats)
        yield from flatten("stats.srp", self._timing.token)
        yield from ((f"stats.srp.{name}", number) for name, number in self._timing.token_means())
        yield from derived(
            self._executive.totem, self.clock(), self._transport.stats.continuous_send_failures
        )
        now = self.clock()
        yield "stats.srp.time_since_standstill", round((now - self._executive.standstill.last_at(now)) * 1000)
        yield from flatten("stats.loop", self._timing.loop)
        yield "stats.loop.waits_for_readers", self.runner.polling.waits_for_readers
        yield from flatten("stats.gc", self._garbage.stats)
        yield from flatten("stats.net", self._transport.stats)
        yield "stats.ipcs.global.active", self._server.active_count
        yield from flatten("stats.ipcs.global", self._server.stats)
        yield from self._executive.counters()

    # The clients' buffers, for the services (aisexec.node.context.Buffers).

    def queued_bytes(self, client: int) -> int:
        conn = self._server.connections.get(client)
        return 0 if conn is None else conn.queue_bytes

    def open_buffer(self, client: int, path: str, size: int) -> None:
        self._server.connections[client].open_buffer(path, size)

    def read_buffer(self, client: int, cookie: int, offset: int, size: int) -> bytes:
        return self._server.connections[client].read_buffer(cookie, offset, size)

    def release_buffer(self, client: int, cookie: int) -> None:
        self._server.connections[client].release_buffer(cookie)
