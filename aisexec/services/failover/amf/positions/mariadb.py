"""MariaDB's positions, and the query for them.

A position lists the last applied GTID (domain-server-number) of each domain and server, as in `0-1-7,0-2-9`.
If the relay log has more, a plus sign and the last received GTID of those domains follow: `0-1-7+0-2-9`.

The agent sets `gtid_strict_mode`, so each domain has one history, in which the numbers rise. A server that
has a GTID therefore has all earlier ones of that history. It need not list them: a replica that began with a
backup, or that filters transactions, never logs some servers' GTIDs.

A loaded dump can put a domain into `gtid_slave_pos` that no replica can receive, because nobody has logged
it. A position therefore lists a GTID twice if the server's binary log lacks its domain, as in
`0-1-7,5-9-80,5-9-80`. A comparison ignores a domain that neither server has logged or received.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Mapping
from functools import lru_cache
from typing import Final

from aisexec.config.types.cluster import OCF_ROOT
from aisexec.services.base.programs import FINAL, Command
from aisexec.services.failover.amf.positions.types import (
    END,
    POSITION_MAX,
    Database,
    Order,
    ServerState,
    detail,
    order_of,
)
from aisexec_ipc.structure import NamedTuple

SESSION: Final = (
    "set session sql_select_limit = 100,"
    " @free = @@max_connections - (select variable_value from"
    " /*M! information_schema.global_status */ /*!50708 performance_schema.global_status */"
    " where variable_name = 'threads_connected');"
    " set @is_kept = ifnull(@is_kept, @free >= 0);"
    " select 'Too many connections' from dual where @free <= 0;"
)
"""Begins a query. MariaDB reads only the first comment, and MySQL only the second.

The server admits one administrator beyond `max_connections`. A client that has come in as that one must leave
after its answer. One that had an ordinary connection stays, because the application would take its place.
"""

LAST_WORD: Final = f"if(@is_kept, '{END}', '{FINAL}{END}')"

QUERY: Final = (
    f"{SESSION} select 'settings', @@read_only,"
    " @@rpl_semi_sync_master_enabled, @@innodb_flush_log_at_trx_commit;"
    " select lower(variable_name),"
    " if(variable_name = 'uptime', unix_timestamp() - variable_value, variable_value)"
    " from information_schema.global_status"
    " where variable_name in ('uptime', 'rpl_semi_sync_master_status', 'rpl_semi_sync_master_no_tx');"
    " show slave status;"
    f" select 'position', @@gtid_binlog_state, @@gtid_slave_pos, {LAST_WORD};\n"
)
"""The position comes last, so it has every write that preceded `read_only`, the counter or a link's end.

The row `uptime` has the time of the server's start. Both of its terms use the time at which the statement
began, so it is exact, and a step of the clock does not change it.
"""

RELAY_LOG_QUERY: Final = "select 'status'; show slave status"
"""MySQL understands this, too. The first row keeps an empty first column from being stripped."""

AGENTS_LIBRARY: Final = f"{OCF_ROOT}/lib/heartbeat/mysql-common.sh"

WITH_DEFAULT_SOCKET: Final = r"""
found=$(sed -n 's/^\s*OCF_RESKEY_socket_default="\(.*\)"$/\1/p' "$1" 2>/dev/null)
socket=${found##*
}
shift
exec "$@" --socket="${socket:-/var/run/mysqld/mysqld.sock}"
"""
"""Adds the agents' default socket, which distributions patch. Their library names the one for Linux last."""

# The columns of `show slave status`. MariaDB only appends new ones. With their names, the output of a server
# that has an error could exceed what the guard keeps.
MASTER_HOST: Final = 1
MASTER_LOG_FILE: Final = 5
READ_MASTER_LOG_POS: Final = 6
RELAY_MASTER_LOG_FILE: Final = 9
SLAVE_IO_RUNNING: Final = 10
SLAVE_SQL_RUNNING: Final = 11
EXEC_MASTER_LOG_POS: Final = 21
LAST_IO_ERRNO: Final = 34
LAST_SQL_ERRNO: Final = 36
GTID_IO_POS: Final = 43

DURABLE_FLUSH: Final = "3"
"""The `innodb_flush_log_at_trx_commit` with which a commit is on the disk before its acknowledgement."""

PASSWORD_PROMPT: Final = "Enter password: "

CACHED_POSITIONS_MAX: Final = 256

_GTID: Final = re.compile(r"([0-9]{1,10})-([0-9]{1,10})-([0-9]{1,20})")
_LOGIN_ERROR: Final = re.compile(r"\bERROR (?:1045|1698|2026|2059|3159)\b")
"""Access is denied (twice), TLS has failed, a plugin cannot be loaded, or the transport is insecure."""
_FULL: Final = re.compile(r"\bERROR 1040\b|Too many connections")
_QUOTED_DATA: Final = re.compile(r"\.? (?:Default database|Query): .*|(?<=Duplicate entry) '.*?'(?= for key)")
"""The parts of an error that quote a statement or a row, and so may have a password."""


class _Gtid(NamedTuple):
    domain: int
    server: int
    number: int


class _Position(NamedTuple):
    applied: tuple[_Gtid, ...]
    unapplied: tuple[_Gtid, ...]
    logged: frozenset[int] = frozenset()
    """The domains that the server's binary log or its relay log has."""

    def within(self, domains: Container[int]) -> _Position:
        """Return the part of the position that concerns these domains."""
        applied = tuple(gtid for gtid in self.applied if gtid.domain in domains)
        return _Position(applied, tuple(gtid for gtid in self.unapplied if gtid.domain in domains))

    def lists(self, gtid: _Gtid) -> bool:
        """Return True if the position has this GTID, or a later one of the same domain and server."""
        return any(own[:2] == gtid[:2] and own.number >= gtid.number for own in self.applied + self.unapplied)


def compare(position: str, other: str) -> Order:
    """Return how a position relates to another."""
    try:
        first, second = _read_both(position, other)
    except ValueError:
        return Order.INCOMPARABLE
    return order_of(has_all=_has_all(first, second), other_has_all=_has_all(second, first))


def distance(position: str, goal: str) -> int | None:
    """Return the number of transactions by which a position is behind a goal, summed over the domains."""
    try:
        own, wanted = (_highest(one.applied + one.unapplied) for one in _read_both(position, goal))
    except ValueError:
        return None
    return sum(max(0, number - own.get(domain, 0)) for domain, number in wanted.items())


def lacking(position: str, goal: str) -> int | None:
    """Like `distance`, but the transactions of a diverged position make up for none of the goal's."""
    try:
        own, wanted = (one.applied + one.unapplied for one in _read_both(position, goal))
    except ValueError:
        return None
    common = _highest(min(one, other) for one in own for other in wanted if one[:2] == other[:2])
    return sum(number - common.get(domain, 0) for domain, number in _highest(wanted).items())


def has_diverged(position: str, other: str, *, from_source: bool = False) -> bool:
    """Return True if what a position has applied contradicts the other's history of some domain.

    With `from_source`, its own relay log must side with the other, by leading to the same server's writes.
    """
    try:
        own, theirs = _read_both(position, other)
    except ValueError:
        return False
    domains = set(_highest(own.applied))
    if from_source:
        writers = {gtid[:2] for gtid in _heads(theirs.applied)}
        domains &= {gtid.domain for gtid in own.unapplied if gtid[:2] in writers}
    pairs = ((_Position(own.applied, ()).within({domain}), theirs.within({domain})) for domain in domains)
    return any(_has_all(one, two) is False and _has_all(two, one) is False for one, two in pairs)


def has_other_writer(position: str, other: str) -> bool:
    """Return True if a position has a write of a server that the other position does not name."""
    try:
        own, theirs = _read_both(position, other)
    except ValueError:
        return False
    writers = {gtid[:2] for gtid in theirs.applied}
    return any(gtid[:2] not in writers for gtid in own.applied)


def relay_log_of(position: str) -> str:
    """Return the part of a position that is not applied. It has none of a diverged replica's own writes."""
    return position.partition("+")[2]


def without_taken_numbers(position: str) -> str:
    """Return a position without the unapplied GTIDs whose numbers the server's own writes have taken."""
    applied, _, unapplied = position.partition("+")
    highest = _highest(_gtids(applied))
    later = [gtid for gtid in _gtids(unapplied) if gtid.number > highest.get(gtid.domain, 0)]
    return applied + (f"+{_text(later)}" if later else "")


def without_repetitions(position: str) -> str:
    """Return a position that lists each GTID once, so that all of its domains count."""
    return "+".join(",".join(dict.fromkeys(part.split(","))) for part in position.split("+"))


def _has_all(position: _Position, other: _Position) -> bool | None:
    """Return whether a position has all of another, or None if that depends on what its relay log holds."""
    unlisted = [gtid for gtid in (*_heads(other.applied), *other.unapplied) if not position.lists(gtid)]
    # A relay log shows only its last GTID, and may have earlier ones of any server.
    applied, received = _highest(position.applied), _highest(position.unapplied)
    if not all(applied.get(gtid.domain, 0) < gtid.number < received.get(gtid.domain, 0) for gtid in unlisted):
        return False
    # Two relay logs that lead to the GTIDs of one server come from that server's history.
    shared = {gtid.domain for gtid in other.unapplied if position.lists(gtid)}
    shared |= {gtid.domain for gtid in position.unapplied if other.lists(gtid)}
    return all(gtid.domain in shared for gtid in unlisted) or None


def _highest(gtids: Iterable[_Gtid]) -> dict[int, int]:
    """Return the highest number of each domain."""
    return {gtid.domain: gtid.number for gtid in sorted(gtids, key=lambda gtid: gtid.number)}


def _heads(gtids: tuple[_Gtid, ...]) -> list[_Gtid]:
    """Return the last GTID of each domain."""
    highest = _highest(gtids)
    return [gtid for gtid in gtids if gtid.number == highest[gtid.domain]]


def _read_both(position: str, other: str) -> tuple[_Position, _Position]:
    first, second = _read(position), _read(other)
    logged = first.logged | second.logged
    return first.within(logged), second.within(logged)


@lru_cache(CACHED_POSITIONS_MAX)
def _read(position: str) -> _Position:
    applied, _, unapplied = position.partition("+")
    words = applied.split(",")
    logged = _gtids(unapplied, *(word for word in words if words.count(word) == 1))
    return _Position(_gtids(applied), _gtids(unapplied), frozenset(gtid.domain for gtid in logged))


def _gtids(*lists: str) -> tuple[_Gtid, ...]:
    """Return the last GTID of each domain and server in some lists, in order. Raises ValueError."""
    gtids = []
    for word in (word for text in lists if text for word in text.split(",")):
        if not (found := _GTID.fullmatch(word)):
            raise ValueError(f"'{detail(word)}' is no GTID")
        gtids.append(_Gtid(*map(int, found.groups())))
    return tuple({gtid[:2]: gtid for gtid in sorted(gtids)}.values())


def _text(gtids: Iterable[_Gtid]) -> str:
    return ",".join("-".join(map(str, gtid)) for gtid in gtids)


def command(variables: Mapping[str, str], query: str = QUERY, no_tls: str = "--skip-ssl") -> Command:
    """Return the query, with the client, socket and account that the agent uses for replication."""
    client, *options = _client(variables)
    argv = (
        *_socket_prefix(variables),
        client,
        "--no-defaults",  # an option file could replace the password, or change the output
        *(word for word in options if "defaults" not in word.partition("=")[0]),
        no_tls,  # MariaDB 11 would use TLS on the Unix socket, which costs more than the query
        *_arguments(variables),
        "--unbuffered",
    )
    env = {"MYSQL_PWD": variables.get("OCF_RESKEY_replication_passwd", "")}
    return Command(argv, env, keeps=False, input=query, last_line=END)


def agents_command(variables: Mapping[str, str], query: str = QUERY) -> Command:
    """Return the query with the agent's option files and TLS, which an account with `REQUIRE SSL` needs.

    The client prompts for the password, because an option file outranks the environment. So it answers once.
    """
    options = "--password", *_arguments(variables), *_tls_options(variables), "--execute=" + query
    argv = *_socket_prefix(variables), *_client(variables), *options
    return Command(argv, {}, keeps=False, input=variables.get("OCF_RESKEY_replication_passwd", "") + "\n")


def _tls_options(variables: Mapping[str, str]) -> tuple[str, ...]:
    """Return the agent's options for TLS, which a client before MariaDB 10.10 does not use unasked."""
    requires_tls = variables.get("OCF_RESKEY_replication_require_ssl", "")
    if requires_tls.lower() not in ("yes", "true", "1", "ja", "on"):
        return ()
    either = "--loose-ssl", "--loose-ssl-mode=REQUIRED"  # MariaDB's client knows one, and MySQL's the other
    authority = variables.get("OCF_RESKEY_replication_master_ssl_ca")
    return (*either, f"--ssl-ca={authority}") if authority else either


def _client(variables: Mapping[str, str]) -> list[str]:
    return variables.get("OCF_RESKEY_client_binary", "").split() or ["mysql"]


def _socket_prefix(variables: Mapping[str, str]) -> tuple[str, ...]:
    if "OCF_RESKEY_socket" in variables:
        return ()
    return "/bin/sh", "-c", WITH_DEFAULT_SOCKET, "mariadb-position", AGENTS_LIBRARY


def _arguments(variables: Mapping[str, str]) -> tuple[str, ...]:
    socket = variables.get("OCF_RESKEY_socket")
    return (
        *(() if socket is None else ("--socket=" + socket,)),
        "--user=" + variables.get("OCF_RESKEY_replication_user", "root"),
        "--skip-reconnect",
        "--batch",
        "--skip-column-names",
    )


def is_login_refused(output: str) -> bool:
    """Return True if the client has failed at the authentication or at TLS."""
    return _LOGIN_ERROR.search(output) is not None


def is_busy(output: str) -> bool:
    """Return True if the output of a client or of the agent shows that all connections are in use."""
    return _FULL.search(output) is not None


def end_of_relay_log(output: str) -> list[str]:
    """Read the output of RELAY_LOG_QUERY. Return each source's position if all that was read is applied."""
    rows = [row for row in (line.split("\t") for line in output.split("\n")) if len(row) > 1]
    if not all(map(_is_applied, rows)):
        return []
    return [f"{row[MASTER_LOG_FILE]}:{row[READ_MASTER_LOG_POS]}" for row in rows]


def _is_applied(status: list[str]) -> bool:
    if len(status) <= EXEC_MASTER_LOG_POS or not (status[MASTER_LOG_FILE] and status[READ_MASTER_LOG_POS]):
        return False
    read = status[MASTER_LOG_FILE], status[READ_MASTER_LOG_POS]
    return read == (status[RELAY_MASTER_LOG_FILE], status[EXEC_MASTER_LOG_POS])


def parse(output: str) -> ServerState:
    """Read the output of the query. Raises ValueError."""
    rows = [line.split("\t") for line in output.replace(PASSWORD_PROMPT, "", 1).split("\n")]
    named = {row[0]: row[1:] for row in rows}
    try:
        read_only, semi_sync, flush = named["settings"]
        (started,) = named["uptime"]
        (waits,) = named["rpl_semi_sync_master_status"]
        (unwaited,) = named["rpl_semi_sync_master_no_tx"]
        logged, replicated, _ = named["position"]
        count = int(unwaited) % 2**64
    except (KeyError, ValueError):
        raise ValueError("the server's answer is incomplete or too long") from None
    status = next((row for row in rows if len(row) > GTID_IO_POS), [""] * (GTID_IO_POS + 1))
    is_writable = read_only in ("0", "OFF")
    link = link_of(status)

    # The binary log lacks what a replica has filtered out, and what it has got from a backup.
    applied = _gtids(logged, replicated)
    highest = _highest(applied)
    # An empty binary log says nothing: a server that was just restored has all its data in `gtid_slave_pos`.
    unlogged = highest.keys() - _highest(_gtids(logged)).keys() if logged else set()
    applied = tuple(sorted([*applied, *(gtid for gtid in applied if gtid.domain in unlogged)]))
    unapplied = [gtid for gtid in _gtids(status[GTID_IO_POS]) if not _Position(applied, ()).lists(gtid)]
    # A promotion can leave a relay log behind, which the server will never apply.
    if is_writable and not link.is_applying:
        unapplied = []
    received = _text(applied) + (f"+{_text(unapplied)}" if unapplied else "")
    if not (link.is_applying or link.error):  # only a replica that tries to apply them still lacks those
        received = without_taken_numbers(received)
    if len(received) > POSITION_MAX:
        raise ValueError(f"the server's list of GTIDs has more than {POSITION_MAX} characters")
    return link._replace(
        received=received,
        applied=_text(applied),
        run=detail(started),
        is_writable=is_writable,
        is_semi_sync=semi_sync in ("1", "ON"),
        is_waiting=waits == "ON",
        unwaited=count,
        is_durable=flush == DURABLE_FLUSH,
    )


def link_of(status: list[str]) -> ServerState:
    """Return what the row of `show slave status` says about the replication's two threads."""
    return ServerState(
        source=detail(status[MASTER_HOST]),
        is_following=status[SLAVE_IO_RUNNING] == "Yes",
        link_error=_error(status, LAST_IO_ERRNO),
        is_applying=status[SLAVE_SQL_RUNNING] == "Yes",
        error=_error(status, LAST_SQL_ERRNO),
    )


def _error(status: list[str], column: int) -> str:
    number, text = status[column : column + 2]
    return "" if number in ("", "0") else detail(f"error {number}: {_QUOTED_DATA.sub('', text)}")


DATABASE: Final = Database(
    "mariadb", compare, distance, "transactions", command, parse, agents_command, is_login_refused, is_busy
)
