"""Asks the local replica's server for its position, at intervals and on demand.

One query runs at a time. The guard runs it under a name of its own and without a lease, so it neither waits
for an agent's action nor delays one. Its failure only makes the position unknown.

A query uses the agent's client, socket and password, which it passes in the environment. On a real node, the
guard keeps one client running for all queries (aisexec/host/kept_clients.py).

The answers also tell a server that is merely busy from one that has failed, which its agent cannot.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.programs import NODE_CHECK_PREFIX, Ran, describe_failure
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.drivers.secrets import secrets_of
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.positions import (
    REDIS,
    Database,
    ServerState,
    database_of,
    mariadb,
    queried_database,
    redis,
)
from aisexec.services.failover.amf.positions.types import detail
from aisexec.totem.types import LOG_WARNING
from aisexec_guard.protocol import NOT_SHOWN
from aisexec_ipc.structure import NamedTuple

QUERY_PREFIX: Final = f"{NODE_CHECK_PREFIX}position of "
"""The guard runs a query under this prefix and the replica's name, and so holds nothing for it."""

QUERY_INTERVAL: Final = 2.0
FIRST_INTERVAL: Final = 0.25
"""The interval after an agent's action, whose effect may take a moment. It doubles up to QUERY_INTERVAL."""

ANSWER_TIME: Final = 10.0
"""The seconds after which a query counts as hung. Redis's agent pauses all clients for 2 s at a time."""

SILENCE_MAX: Final = QUERY_INTERVAL + ANSWER_TIME + 1.0
"""The seconds within which a member reports that its server no longer answers. An idle one sends nothing."""

REDIS_BUSY_MAX: Final = 60.0
"""The seconds for which a script may block Redis. Its agent's monitor waits as long for a slow command."""

EXPLAIN_TIME: Final = 1.0
"""The seconds for which a failed check waits for the query that may explain it."""

EXCUSE_LOG_INTERVAL: Final = 600.0

HUNG_REPLY_DELAY: Final = 1.0
"""The seconds after which a request for a new query fails, while the previous query hangs."""

KILL_TIME_MAX: Final = 320.0
"""The guard kills a hung query after ANSWER_TIME, and each further one after twice as long, up to this.

A blocked server keeps the connection of a killed client, so frequent queries would use up its connections.
"""


class Answer(NamedTuple):
    """The result of a query."""

    state: ServerState | None = None
    """None if the position is unknown."""
    began_at: float = -inf
    """When the query began. The state is at least that new."""
    problem: str = ""
    """Why the query has failed. It is empty if the server has not been asked since its start."""


class Poller:
    """Keeps the latest answer of a unit's replica. Calls `on_answer` after each new one.

    `replica` returns the unit's promotable component, and `has_started` whether that runs after its start.
    """

    def __init__(
        self,
        host: Host,
        replica: Callable[[], Component | None],
        has_started: Callable[[Component], bool],
        on_answer: Callable[[], None],
    ) -> None:
        self._replica = replica
        self._has_started = has_started
        self._on_answer = on_answer
        self._context = host.context
        self._dispatcher = host.dispatcher
        self._programs = host.programs
        self._next_query = Deadlines[None](self._context, lambda _: self._begin())
        self.answer = Answer()
        self._polled: Component | None = None
        """The replica, from the end of its start to the end of its stop."""
        self._request = 0
        """The number of the running query, or 0."""
        self._hang_timer = 0
        self._began_at = -inf
        self._is_hung = False
        self._is_repetition = False
        self._uses_other_login = False
        self._is_wanted_again = False
        self._interval = FIRST_INTERVAL
        self._kill_time = ANSWER_TIME
        self.served_at = -inf
        """When the server last answered a query, or as a primary was seen to send a replica new writes."""
        self._is_busy = False
        """True if the latest query has found the server busy."""
        self.hears_replicas = False
        """True if the latest query has shown a Redis primary whose replicas all have a working link to it."""
        self._asked_about = 0
        self._excuse_logged_at = self._may_stop_receiving_at = -inf

    @property
    def database(self) -> Database | None:
        """The replica's database, or None unless its positions can decide a failover."""
        replica = self._replica()
        return None if replica is None else database_of(replica)

    @property
    def queried(self) -> Database | None:
        """The replica's database, or None if the unit has no replica with positions."""
        replica = self._replica()
        return None if replica is None else queried_database(replica)

    @property
    def state(self) -> ServerState | None:
        """The server's latest state, or None if that is unknown."""
        return self.answer.state

    def update(self) -> None:
        """Begin or end the polling, as the replica has started or stopped."""
        replica = self._replica()
        if replica is None or not self._has_started(replica):
            self.reset()
        elif queried_database(replica) is not None:
            was_polling, self._polled = self._polled is not None, replica
            if not was_polling:
                self._interval, self._kill_time = FIRST_INTERVAL, ANSWER_TIME
                self._begin()

    def reset(self) -> None:
        """Forget the position, and ignore a running query."""
        if self._polled is not None:
            self._polled = None
            self._next_query.cancel(None)
            self._end_request()
            self._publish(Answer())

    def refresh(self) -> None:
        """Have a query begin now, or after the running one. An answer that is no older than now follows."""
        if self._polled is None:
            self.update()
        elif not self._request:
            self._begin()
        else:
            self._is_wanted_again = True
            if self._is_hung and not self._hang_timer:
                self._hang_timer = self._dispatcher.call_later(self._on_hung, HUNG_REPLY_DELAY)

    def on_action_ended(self) -> None:
        """Query at once and then a few times in short intervals, because the agent has changed the server."""
        if self._polled is not None:
            self._interval = FIRST_INTERVAL
            self.refresh()

    def stop_receiving(self) -> None:
        """Stop the IO thread of a diverged MariaDB, which would acknowledge writes that it cannot apply."""
        replica = self._polled
        if replica is None or self._context.now < self._may_stop_receiving_at:
            return
        self._may_stop_receiving_at = self._context.now + ANSWER_TIME + QUERY_INTERVAL
        command = mariadb.agents_command(dict(replica.env), "stop slave io_thread")._replace(leased=False)
        name = f"{NODE_CHECK_PREFIX}IO thread of {replica.name}"
        self._programs.run(self._dispatcher.register(lambda _: self.refresh()), name, command, ANSWER_TIME)
        self._context.log(LOG_WARNING, f"{short_name(replica.name)} has diverged; stopping its IO thread")

    def asks_about(self, component: Component, check: Ran) -> bool:
        """Begin a query and return True, if a check has just failed, because the agent may not say why."""
        is_unexplained = check.status == ocf.GENERIC_ERROR and not check.timed_out
        if not (is_unexplained and component.promotes and self.queried) or check.number == self._asked_about:
            return False
        self._asked_about = check.number
        self.refresh()
        return True

    def excuses(self, component: Component, check: Ran) -> bool:
        """Return True if a check may have failed because the server turns clients away, but still works."""
        database = self.queried
        if self._polled is None or component.name != self._polled.name or database is None:
            return False
        # An agent that cannot read `read_only` takes its server for a primary.
        is_misread = check.status in ocf.PROMOTED and self.state is not None and not self.state.is_writable
        if check.timed_out or not (check.status == ocf.GENERIC_ERROR or is_misread):
            return False
        # The agent sends some of its client's errors only to the system's log.
        is_busy = self._is_busy or database.is_busy(check.output)
        limit = REDIS_BUSY_MAX if database is REDIS else SILENCE_MAX
        if not is_busy or self._context.now > self.served_at + limit:
            return False
        if self._context.now >= self._excuse_logged_at + EXCUSE_LOG_INTERVAL:
            self._excuse_logged_at = self._context.now
            text = f"{short_name(component.name)}: ignoring failed checks, because the server works, but"
            self._context.log(LOG_WARNING, f"{text} has no free connection or runs a long script")
        return True

    def _begin(self, *, is_repetition: bool = False) -> None:
        replica = self._polled
        assert replica is not None
        assert not self._request, "one query runs at a time"
        database = queried_database(replica)
        assert database is not None
        self._next_query.cancel(None)
        self._began_at = self._context.now
        self._is_repetition = is_repetition
        self._is_wanted_again = False
        self._request = self._dispatcher.register(self._on_result)
        self._hang_timer = self._dispatcher.call_later(self._on_hung, ANSWER_TIME)
        build = database.other_login if self._uses_other_login and database.other_login else database.command
        variables = ocf.base_variables(replica, "") | dict(self._context.machine.agent_environment)
        command = build(variables | dict(replica.env))._replace(leased=False)
        self._programs.run(self._request, QUERY_PREFIX + replica.name, command, self._kill_time)

    def _end_request(self) -> None:
        self._dispatcher.cancel(self._request)
        self._dispatcher.cancel(self._hang_timer)
        self._request = self._hang_timer = 0
        self._is_hung = False

    def _on_hung(self, event: object) -> None:
        self._hang_timer = 0
        self._is_hung = True
        self._fail_all()

    def _fail_all(self) -> None:
        """Also answer the requests for a newer query, which would only hang as well."""
        self._publish(Answer(None, self._context.now, f"the server has not answered in {ANSWER_TIME:g} s"))

    def _on_result(self, result: Ran) -> None:
        was_hung = self._is_hung
        self._end_request()
        self._kill_time = min(2 * self._kill_time, KILL_TIME_MAX) if result.timed_out else ANSWER_TIME
        if was_hung:  # whatever the server has said is outdated
            self._begin()
            return
        if result.timed_out:  # the guard's timer was ahead of the daemon's
            self._next_query.set(0.0, None)
            self._fail_all()
            return
        answer = self._read(result)
        if answer.problem and not (self._is_repetition or self.answer.problem):
            self._begin(is_repetition=True)  # both agents cut all connections in a demotion
            return
        delay = 0.0 if self._is_wanted_again else self._began_at + self._interval - self._context.now
        self._interval = min(2 * self._interval, QUERY_INTERVAL)
        self._next_query.set(max(delay, 0.0), None)
        self._publish(answer)

    def _read(self, result: Ran) -> Answer:
        replica = self._polled
        assert replica is not None
        database = queried_database(replica)
        assert database is not None
        self._is_busy = database.is_busy(result.output)
        self.hears_replicas = redis.hears_replicas(result.output)
        if result.status:
            self._uses_other_login ^= database.is_login_refused(result.output)
            problem = f"the query {describe_failure(result)}"
        else:
            try:
                return Answer(database.parse(result.output), self._began_at)
            except ValueError as error:
                problem = str(error)
        for secret in secrets_of([replica]):
            problem = problem.replace(secret, NOT_SHOWN)
        return Answer(None, self._began_at, detail(problem))

    def _publish(self, answer: Answer) -> None:
        self.answer = answer
        if answer.state is not None:
            self.served_at = self._context.now
        self._on_answer()
