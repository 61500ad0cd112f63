"""Feeds an executive with frames, requests and time, and carries out its effects.

The ordinary turn is compiled (`_turn`) and returns why it ended; this module handles everything else. Neither
contains a rule of the protocol or of a service. The loop, sockets and clock are injected: the daemon uses
gevent and the kernel, and the simulator uses its own.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from aisexec.diagnostics._timing import Timing
from aisexec.exit_limits import LEAVE_POLL
from aisexec.net._transport import FrameTransport
from aisexec.net.limits import TURN_MAX
from aisexec.node.effects import ExecutiveEffect
from aisexec.node.executive import Executive
from aisexec.node.exit.stages import Exit
from aisexec.services.base.programs import ProgramEvent
from aisexec.totem.types import RingId
from aisexec.turn import _turn
from aisexec.turn._clients import Clients
from aisexec.turn._environment import Environment
from aisexec.turn._turn import Turn
from aisexec.turn.effects import Effects
from aisexec.turn.polling import ClientPolling
from aisexec_ipc.ringset import Credentials
from aisexec_ipc.server.connection import Connection
from aisexec_ipc.server.server import Handler, Server

TOKEN_WAIT_TIMEOUT: Final = 0.005
"""After this many seconds without a token, clients are served by the event loop again, not at visits."""


class Timer(Protocol):
    """A timer of the event loop."""

    def start(self, callback: Callable[[], object], *, update: bool = ...) -> None:
        """Start the timer. With `update` it counts from now, not from the loop's last wake-up."""

    def stop(self) -> object: ...
    def close(self) -> object: ...


class Loop(Protocol):
    """The part of `gevent.get_hub().loop` that the runner uses."""

    def timer(self, after: float, repeat: float = ...) -> Timer: ...


class Collector(Protocol):
    """The garbage collector, which runs when the token has just left."""

    def token_passed(self) -> None:
        """Collect garbage if needed; no other node is waiting for this one now."""


class Host(Protocol):
    """The driver that owns the runner: the daemon's or the simulator's."""

    def carry_out(self, effect: ExecutiveEffect) -> object:
        """Carry out an effect that is neither a frame nor for a client."""

    def report_membership(self, text: str) -> object:
        """Report the membership in one line. Called when services have synchronised on a new ring."""

    def poll_journal(self) -> object:
        """Pass a finished journal write to the runner, if there is one."""

    def journal_descriptor(self) -> int:
        """Return a descriptor that is readable when the running journal write has finished."""

    def failed(self, error: Exception) -> object:
        """Handle an internal error, after which the executive cannot continue."""


class Runner:
    """Drives one executive: connects it to its transport, its clients and the event loop."""

    def __init__(
        self,
        executive: Executive,
        transport: FrameTransport,
        environment: Environment,
        loop: Loop,
        make_server: Callable[[Handler], Server],
        timing: Timing,
        garbage: Collector,
        host: Host,
    ) -> None:
        """`make_server` creates the IPC server. The caller starts and stops that server."""
        self.executive = executive
        self.transport = transport
        self.server = make_server(self)
        self.server.fast_path = self.on_client_activity
        self.timing = timing
        self.polling = ClientPolling(executive, self.server, environment)
        clients = Clients(executive, self.server, environment)
        self.turn = Turn(
            executive,
            transport,
            clients,
            environment,
            timing,
            self.polling,
            garbage,
            self._poll_journal,
            host.journal_descriptor,
            host.carry_out,
            self._arm_timer,
        )
        self.effects = Effects(executive, transport, self.server, timing, host.carry_out)
        self.closing: Connection | None = None
        """The connection that has just closed, while statistics trackers are being notified."""
        self.stopped = False
        """True once the executive must get no more input."""
        self._garbage = garbage
        self._host = host
        self._loop = loop
        self._now = environment.now
        self._reported_ring: RingId | None = None
        self._timer: Timer | None = None
        self._token_wait_timer = loop.timer(TOKEN_WAIT_TIMEOUT, TOKEN_WAIT_TIMEOUT)
        self._carrying = self._in_visit = False
        self._turn_is_over = False

    # Start and shutdown.

    def load(self) -> None:
        """Read the stored state. A large journal takes seconds, so this precedes all sockets and timers."""
        self.executive.load(self._now())

    def start(self) -> None:
        """Start the executive, which begins to look for other nodes."""
        self.executive.start(self._now())
        self.carry_out()

    def leave(self, then: Callable[[], object], *, awaits_transfers: bool = True) -> None:
        """Hand over what the other nodes need from this one, leave the ring, and then call `then`."""
        leaving = Exit(self.executive, self._now(), awaits_transfers=awaits_transfers)
        self._leave_when_over(leaving, then)

    def _leave_when_over(self, leaving: Exit, then: Callable[[], object]) -> None:
        if self.stopped:
            return
        leaving.advance(self._now())
        self.carry_out()
        if not leaving.over(self._now()):
            self.carry_out()  # a wait may have been logged
            self._loop.timer(LEAVE_POLL).start(lambda: self._leave_when_over(leaving, then))
            return
        self.stopped = True
        self.executive.leave(self._now())
        self.carry_out()
        then()

    def stop(self) -> None:
        """Stop the timers and all input to the executive."""
        self.stopped = True
        for timer in (self._timer, self._token_wait_timer):
            if timer is not None:
                timer.stop()
                timer.close()

    # Events.

    def network_ready(self) -> None:
        """Handle received frames and expired timers.

        Frames come first, so that a token that has arrived is not declared lost however late this runs. After
        a process pause the loop fires timers first, which must not hide the pause from the ring.
        """
        if self.stopped:
            return
        try:
            reason = self.turn.run()
            if reason == _turn.QUIET and self.turn.can_sleep_unchanged():
                return
            if reason == _turn.CLIENTS:
                self.server.poll()
            self._finish_turn()
        except Exception as error:
            self._host.failed(error)

    def on_client_activity(self) -> bool:
        """Serve clients while the token is not circulating. Return False if the server must do it."""
        if self.stopped:
            return False
        reason = self.turn.serve_clients()
        if reason == _turn.CLIENTS:
            self._turn_is_over = False
            self.server.poll()
            if not self._turn_is_over:  # all requests were taken, so their effects are still pending
                self._finish_turn()
            return True
        # Return quickly: a notified client may need this CPU. A circulating token is noticed on arrival.
        if reason != _turn.QUIET or not self.turn.can_sleep():
            self._finish_turn()
        return True

    def program_event(self, event: ProgramEvent) -> None:
        """Pass an event from the guard to the executive."""
        if self.stopped:
            return
        try:
            self.executive.program_event(event, self._now())
            self._finish_turn()
        except Exception as error:
            self._host.failed(error)

    def journal_written(self, error: str | None) -> None:
        """Tell the executive that a journal write has finished; `error` says why it failed, if it did."""
        if self.stopped:
            return
        try:
            self.executive.journal_written(error, self._now())
            if not self._in_visit:
                self._finish_turn()
        except Exception as failure:
            self._host.failed(failure)

    def _poll_journal(self) -> None:
        """Check for a finished journal write during a token visit, which will send the resulting messages."""
        self._in_visit = True
        try:
            self._host.poll_journal()
        finally:
            self._in_visit = False

    def _finish_turn(self) -> None:
        """Do the work that the compiled turn leaves to Python."""
        self.carry_out()
        self.run_timers()
        self.server.resume()
        self._watch_clients()

    def run_timers(self) -> None:
        """Run the executive's timers if one is due."""
        now = self._now()
        due = self.executive.next_timer()
        if due is not None and due <= now and not self.stopped:
            self.turn.run()  # frames that have arrived by now may postpone the deadline
            self.carry_out()
            self.executive.handle_timer(now)
            self.carry_out()

    def _watch_clients(self) -> None:
        """Poll clients only at token visits while the token circulates; nothing can be sent in between."""
        polls = self.executive.totem.circulating
        if polls != self.server.waits_for_poll:
            self.server.wait_for_poll(polls)
            if polls:
                self.turn.polled = True
                self._token_wait_timer.start(self._on_token_wait_timeout)
            else:
                self._token_wait_timer.stop()

    def _on_token_wait_timeout(self) -> None:
        polled, self.turn.polled = self.turn.polled, False
        if not polled:
            self._token_wait_timer.stop()
            self.server.wait_for_poll(False)

    # The methods of ipc.server.server.Handler, which documents them.

    def admit(self, service: str, creds: Credentials) -> int:
        errno = self.executive.client_admit(service, creds.pid, creds.uid, creds.gid)
        self.carry_out()
        return errno

    def opened(self, conn: Connection) -> None:
        creds, size = conn.creds, conn.rings.event_size
        self.executive.connections.open(conn.id, conn.service, creds.pid, creds.uid, creds.gid, size)
        self.carry_out()

    def requests(self, conn: Connection, messages: list[bytes], deadline: float) -> int:
        """Return how many of the requests were taken. The rest wait for space in the send queue."""
        executive, client, last = self.executive, conn.id, len(messages)
        taken, now = 0, self._now()
        while True:
            executive.now = executive.core.now = now
            some = executive.intake.take(client, messages, taken)
            taken += some
            if not some or taken >= last:
                break
            now = self._now()
            if now >= deadline:
                break
        return taken

    def turn_over(self) -> None:
        self._turn_is_over = True
        if not self.polling.active:
            self.carry_out()
            self.run_timers()
            self._watch_clients()

    def hung_up(self, conn: Connection) -> None:
        self.executive.connections.on_hung_up(conn.id, conn.service)

    def closed(self, conn: Connection) -> None:
        self.closing = conn
        self.executive.client_closed(conn.id, self._now())
        self.closing = None
        self.carry_out()

    # Effects.

    def carry_out(self) -> None:
        """Carry out all pending effects in order. Effects that they cause run afterwards, not nested."""
        if self._carrying:
            return
        self._carrying = self.server.flush_follows = True
        try:
            if self.turn.has_pending_effects():
                self._carry_out_all()
        finally:
            self._carrying = self.server.flush_follows = False
        if self.turn.level_changed():
            self._set_flow_level()
        self.server.flush()
        self.turn.set_timer()
        if self.effects.had_host_effects:
            self.effects.had_host_effects = False
            self._report_membership()
        if self.timing.turn_over():
            self._garbage.token_passed()

    def _carry_out_all(self) -> None:
        until = self._now() + TURN_MAX
        while self.turn.has_pending_effects():
            if effects := self.executive.take_effects():
                self.effects.carry_out(effects)
            elif self.turn.unfinished and not self.polling.active and not self.stopped:
                self.turn.run()
            elif not self._handle_own_token(until):
                break

    def _set_flow_level(self) -> None:
        self.turn.flow_level = level = self.executive.flow_level()
        for service in self.executive.connections.by_socket:
            self.server.set_flow_level(service, level)

    def _handle_own_token(self, until: float) -> bool:
        """Handle a single-node ring's token at once if it has work to do. Return whether there was any."""
        if not self.transport.own_frames or not self.executive.totem.has_work_for_own_token:
            return False
        now = self._now()
        if now >= until or self.stopped:
            return False
        self.executive.receive(self.transport.take_own(), now)
        return True

    def _report_membership(self) -> None:
        executive = self.executive
        ring_id = executive.totem.ring_id
        if ring_id != self._reported_ring and executive.ready and not executive.sync.running:
            self._reported_ring = ring_id
            members = " ".join(map(str, executive.totem.members))
            self._host.report_membership(f"ring {ring_id}, members {members}")

    # Time.

    def _arm_timer(self, seconds: float) -> None:
        if self._timer is not None:
            self._timer.stop()
            self._timer.close()
        self._timer = timer = self._loop.timer(seconds)
        timer.start(self.timer_due, update=True)  # count from now, or it would fire too early

    def timer_due(self) -> None:
        """Handle the expiry of the loop's timer."""
        self.turn.timer_at = float("inf")
        self.network_ready()
