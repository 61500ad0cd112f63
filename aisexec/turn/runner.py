"""Feeds an executive with frames, requests and time, and has its effects carried out.

The ordinary turn is compiled (`_turn`) and says why it has ended; everything else is done here.  No rule of
the protocol or of a service lives in either, and nothing here knows what the loop, the sockets and the clock
are made of: production has gevent's and the kernel's, the simulator its own.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from aisexec.diagnostics._timing import Timing
from aisexec.net._transport import FrameTransport
from aisexec.net.limits import TURN_MAX
from aisexec.node.effects import ExecutiveEffect
from aisexec.node.executive import Executive
from aisexec.node.leaving import LEAVE_POLL, PROGRAMS_END_TIMEOUT, Leaving
from aisexec.services.programs import ProgramEvent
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

TOKEN_PATIENCE: Final = 0.005
"""Seconds without a token after which clients are no longer left waiting for it."""


class Timer(Protocol):
    """A timer of the loop."""

    def start(self, callback: Callable[[], object], *, update: bool = ...) -> None:
        """update: it counts from now, and not from when the loop last woke up."""

    def stop(self) -> None: ...
    def close(self) -> None: ...


class Loop(Protocol):
    """What is used of `gevent.get_hub().loop`."""

    def timer(self, after: float, repeat: float = ...) -> Timer: ...


class Collector(Protocol):
    """Of garbage."""

    def token_passed(self) -> None:
        """A good moment: nobody waits for this node."""


class Surroundings(Protocol):
    """Whom the runner serves."""

    def carry_out(self, effect: ExecutiveEffect) -> object:
        """One that is neither a frame nor for a client."""

    def report_membership(self, text: str) -> object:
        """In one line, whenever services are in step on a new ring."""

    def look_beside(self) -> object:
        """Hand in what is done beside the loop, if anything is: a step of the journal."""

    def failed(self, error: Exception) -> object:
        """A mistake of ours: nothing can go on."""


class Runner:
    """Of one executive."""

    def __init__(
        self,
        executive: Executive,
        transport: FrameTransport,
        environment: Environment,
        loop: Loop,
        make_server: Callable[[Handler], Server],
        timing: Timing,
        garbage: Collector,
        surroundings: Surroundings,
    ) -> None:
        """make_server: of the clients; it is started and stopped by whoever made it."""
        self.executive = executive
        self.transport = transport
        self.server = make_server(self)
        self.server.serves_ordinary = self.clients_call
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
            self._look_beside,
            surroundings.carry_out,
            self._arm_timer,
        )
        self.effects = Effects(executive, transport, self.server, timing, surroundings.carry_out)
        self.closing: Connection | None = None
        """It has gone, and its trackers are being told."""
        self.stopped = False
        """Nothing is handed to the executive any more."""
        self._garbage = garbage
        self._around = surroundings
        self._loop = loop
        self._now = environment.now
        self._reported_ring: RingId | None = None
        self._timer: Timer | None = None
        self._impatience = loop.timer(TOKEN_PATIENCE, TOKEN_PATIENCE)
        self._carrying = self._in_visit = False
        self._turn_is_over = False

    # Life.

    def start(self) -> None:
        """Look for the others."""
        self.executive.start(self._now())
        self.carry_out()

    def leave(self, then: Callable[[], object], programs_end_timeout: float = PROGRAMS_END_TIMEOUT) -> None:
        """Have the others get what they need of this node, and say goodbye."""
        leaving = Leaving(self.executive, self._now(), programs_end_timeout)
        self.carry_out()
        self._leave_when_over(leaving, then)

    def _leave_when_over(self, leaving: Leaving, then: Callable[[], object]) -> None:
        if not leaving.over(self._now()):
            self._loop.timer(LEAVE_POLL).start(lambda: self._leave_when_over(leaving, then))
            return
        self.stopped = True
        self.executive.leave(self._now())
        self.carry_out()
        then()

    def stop(self) -> None:
        """No timer goes off any more."""
        self.stopped = True
        for timer in (self._timer, self._impatience):
            if timer is not None:
                timer.stop()
                timer.close()

    # What happens.

    def network_ready(self) -> None:
        """Something can be received, or a timer is due.

        Frames before timers: a token that has arrived is not lost, however late we run.  After a pause the
        loop runs expired timers first; that must not hide the pause from the ring.
        """
        if self.stopped:
            return
        try:
            reason = self.turn.run()
            if reason == _turn.QUIET and self.turn.was_all():
                return
            if reason == _turn.CLIENTS:
                self.server.poll()
            self._finish_turn()
        except Exception as error:
            self._around.failed(error)

    def clients_call(self) -> bool:
        """While no token goes round; False: the server has to look at them."""
        if self.stopped:
            return False
        reason = self.turn.serve_clients()
        if reason == _turn.CLIENTS:
            self._turn_is_over = False
            self.server.poll()
            if not self._turn_is_over:  # all had been taken: what comes of it is still here
                self._finish_turn()
            return True
        # Who has just been told may wait for our processor; that the token goes round is seen when it comes.
        if reason != _turn.QUIET or not self.turn.is_all():
            self._finish_turn()
        return True

    def program_event(self, event: ProgramEvent) -> None:
        """What came of something that a service has asked of the guard."""
        if self.stopped:
            return
        try:
            self.executive.program_event(event, self._now())
            self._finish_turn()
        except Exception as error:
            self._around.failed(error)

    def journal_written(self, error: str | None) -> None:
        """A step of the journal is done; or why it could not be done."""
        if self.stopped:
            return
        try:
            self.executive.journal_written(error, self._now())
            if not self._in_visit:
                self._finish_turn()
        except Exception as failure:
            self._around.failed(failure)

    def _look_beside(self) -> None:
        """The turn goes on with the token that has come, and with what comes of this."""
        self._in_visit = True
        try:
            self._around.look_beside()
        finally:
            self._in_visit = False

    def _finish_turn(self) -> None:
        """What the compiled turn leaves to others."""
        self.carry_out()
        self.run_timers()
        self.server.resume()
        self._watch_clients()

    def run_timers(self) -> None:
        """The executive's, if one is due."""
        now = self._now()
        due = self.executive.next_timer()
        if due is not None and due <= now and not self.stopped:
            self.turn.run()  # what has come in the meantime was there before the deadline was noticed
            self.carry_out()
            self.executive.handle_timer(now)
            self.carry_out()

    def _watch_clients(self) -> None:
        """While the token goes round nothing can be sent before it is here, and it is here soon."""
        polls = self.executive.totem.circulating
        if polls != self.server.waits_for_poll:
            self.server.wait_for_poll(polls)
            if polls:
                self.turn.polled = True
                self._impatience.start(self._token_stays_away)
            else:
                self._impatience.stop()

    def _token_stays_away(self) -> None:
        polled, self.turn.polled = self.turn.polled, False
        if not polled:
            self._impatience.stop()
            self.server.wait_for_poll(False)

    # Handler of ipc.server.server.

    def admit(self, service: str, creds: Credentials) -> int:
        """See Handler."""
        errno = self.executive.client_admit(service, creds.pid, creds.uid, creds.gid)
        self.carry_out()
        return errno

    def opened(self, conn: Connection) -> None:
        """See Handler."""
        creds = conn.creds
        self.executive.client_opened(conn.id, conn.service, creds.pid, creds.uid, creds.gid)
        self.carry_out()

    def requests(self, conn: Connection, messages: list[bytes], deadline: float) -> int:
        """See Handler: what is left has to wait for room in the send queue."""
        client, last = conn.id, len(messages)
        taken, now = 0, self._now()
        while some := self.executive.client_requests(client, messages, taken, now):
            taken += some
            if taken >= last:
                break
            now = self._now()
            if now >= deadline:
                break
        return taken

    def turn_over(self) -> None:
        """See Handler."""
        self._turn_is_over = True
        if not self.polling.active:
            self.carry_out()
            self.run_timers()
            self._watch_clients()

    def closed(self, conn: Connection) -> None:
        """See Handler."""
        self.closing = conn
        self.executive.client_closed(conn.id, self._now())
        self.closing = None
        self.carry_out()

    # Effects.

    def carry_out(self) -> None:
        """In order; what an effect brings about is carried out behind it, not inside."""
        if self._carrying:
            return
        self._carrying = self.server.flush_follows = True
        try:
            if self.turn.left_something():
                self._carry_out_all()
        finally:
            self._carrying = self.server.flush_follows = False
        if self.turn.level_changed():
            self._set_flow_level()
        self.server.flush()
        self.turn.set_timer()
        if self.effects.more_than_traffic:
            self.effects.more_than_traffic = False
            self._report_membership()
        if self.timing.turn_over():
            self._garbage.token_passed()

    def _carry_out_all(self) -> None:
        until = self._now() + TURN_MAX
        while self.turn.left_something():
            if effects := self.executive.take_effects():
                self.effects.carry_out(effects)
            elif self.turn.unfinished and not self.polling.active and not self.stopped:
                self.turn.run()
            elif not self._visits_itself(until):
                break

    def _set_flow_level(self) -> None:
        self.turn.flow_level = level = self.executive.flow_level()
        for service in self.executive.served:
            self.server.set_flow_level(service, level)

    def _visits_itself(self, until: float) -> bool:
        """The token of a ring of one need not cross a network when there is something to say."""
        if not self.transport.own_frames or not self.executive.totem.in_hurry_alone:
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
            self._around.report_membership(f"ring {ring_id}, members {members}")

    # Time.

    def _arm_timer(self, seconds: float) -> None:
        if self._timer is not None:
            self._timer.stop()
            self._timer.close()
        self._timer = timer = self._loop.timer(seconds)
        timer.start(self.timer_due, update=True)  # by the time of now: else it fires too early

    def timer_due(self) -> None:
        """The one of the loop has gone off."""
        self.turn.timer_at = float("inf")
        self.network_ready()
