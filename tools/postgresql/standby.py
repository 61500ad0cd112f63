"""Ask a PostgreSQL standby and its primary whether the standby is synchronous and replaying."""

from __future__ import annotations

import os
import re
import subprocess

LIMITS = (
    "max_connections", "max_worker_processes", "max_wal_senders", "max_prepared_transactions",
    "max_locks_per_transaction",
)  # fmt: skip
"""A standby stops replaying if one of these settings is lower than on the primary."""

_LIMITS = ", ".join(f"current_setting('{name}') as {{0}}{name}" for name in LIMITS)

# psql prints one `name|value` line for each column. It reaches the primary in the same way as the standby
# does, so the check needs no password of its own. That user may not read pg_stat_replication.
# WAL that ends at a page boundary may end within a record, which cannot be replayed yet.
SCRIPT = rf"""
select pg_is_in_recovery() as is_standby;
select pg_is_in_recovery() as is_standby \gset
\if :is_standby
    select pg_is_wal_replay_paused() as is_paused, {_LIMITS.format("")};
    select exists (select from pg_stat_wal_receiver where status = 'streaming') as is_streaming,
        current_setting('primary_conninfo') || ' dbname=postgres connect_timeout=2' as conninfo,
        pg_last_wal_replay_lsn() as replayed, pg_last_wal_receive_lsn() as received \gset
    \echo is_streaming|:is_streaming
    \if :is_streaming
        select count(pg_sleep(0.05)) = 20 as is_stalled from generate_series(1, 20)
            where pg_last_wal_replay_lsn() = :'replayed' and :'received'::pg_lsn > :'replayed'
            and (:'received'::pg_lsn - '0/0'::pg_lsn) % current_setting('wal_block_size')::int <> 0;
        \connect -reuse-previous=off :conninfo
        select pg_is_in_recovery() as is_cascaded, current_setting('application_name') as name,
            current_setting('synchronous_standby_names') as names,
            case when not pg_is_in_recovery() then pg_current_wal_flush_lsn() - '0/0' end as position,
            current_setting('synchronous_commit') as synchronous_commit, {_LIMITS.format("primary_")};
    \endif
\endif
"""

NO_FREE_CONNECTION = re.compile("too many (clients|connections)|remaining connection slots")
"""The words for SQLSTATE 53300, which psql does not print for a refused connection."""


class Server:
    """What the local PostgreSQL and its primary have answered."""

    def __init__(
        self,
        problem: str,
        *,
        is_primary: bool = False,
        primary_position: int = 0,
        is_primary_full: bool = False,
    ) -> None:
        self.problem = problem
        self.is_primary = is_primary
        self.primary_position = primary_position
        self.is_primary_full = is_primary_full
        """True if the standby streams and replays, and only its primary has had no connection to spare."""


def standby(directory: str) -> str:
    """Return why the server of this data directory could not take over, or "". A primary passes."""
    return examine(directory).problem


def examine(directory: str, timeout: float | None = None) -> Server:
    """Ask the server of this data directory, and its primary."""
    try:
        # The directory names the program to run, so no other user may trust it.
        if os.stat(directory).st_uid != os.geteuid():
            return Server(f"the check must run as the owner of {directory}; set its user")
        command = _psql(directory)
        if not command:
            return Server("PostgreSQL is not running")
        done = subprocess.run(
            command, input=SCRIPT, capture_output=True, errors="replace", cwd="/", timeout=timeout
        )
    except subprocess.TimeoutExpired:
        return Server("PostgreSQL or its primary does not answer")
    except OSError as error:
        return Server(f"{error.filename}: {error.strerror}")
    facts = dict(line.split("|", 1) for line in done.stdout.splitlines() if "|" in line)
    if done.returncode:
        reason = done.stderr.partition("\n")[0].rpartition(": ")[2].strip()
        if "is_stalled" not in facts:
            return Server(f"cannot ask PostgreSQL: {reason}")
        if problem := _replay_problem(facts):
            return Server(problem)
        is_full = NO_FREE_CONNECTION.search(done.stderr) is not None
        return Server(f"cannot ask the primary: {reason}", is_primary_full=is_full)
    if facts["is_standby"] == "f":
        return Server("", is_primary=True)
    return Server(_problem(facts), primary_position=int(facts.get("position") or 0))


def _psql(directory: str) -> list[str]:
    """Return the command for the running server's own psql, or [] if the server does not listen."""
    try:
        with open(f"{directory}/postmaster.pid") as lock, open(f"{directory}/postmaster.opts") as options:
            port, sockets = lock.read().split("\n")[3:5]
            programs = os.path.dirname(options.readline().partition(' "')[0])
    except (FileNotFoundError, ValueError):
        return []
    host = os.path.abspath(os.path.join(directory, sockets)) if sockets else "localhost"
    return [f"{programs}/psql", "-XqAtxw", "-v", "ON_ERROR_STOP=1", "-h", host, "-p", port, "postgres"]


def _problem(facts: dict[str, str]) -> str:
    for name in LIMITS:
        if int(facts[name]) < int(facts.get(f"primary_{name}", 0)):
            return f"{name} is lower than on the primary; raise it and restart this standby"
    if problem := _replay_problem(facts):
        return problem
    if not is_listed(facts["name"], facts["names"]):
        return "the standby is not synchronous"
    if facts["synchronous_commit"] in ("off", "local"):
        return f"the standby is not synchronous: synchronous_commit is {facts['synchronous_commit']}"
    return ""


def _replay_problem(facts: dict[str, str]) -> str:
    """Judge the standby, with or without its primary's answer."""
    if facts["is_paused"] == "t":
        return "WAL replay is paused; see PostgreSQL's log"
    if facts["is_streaming"] == "f" or facts.get("is_cascaded") == "t":
        return "the standby is not streaming from a primary; see PostgreSQL's log"
    return "WAL replay makes no progress" if facts["is_stalled"] == "t" else ""


def is_listed(name: str, setting: str) -> bool:
    """Return True if a value of `synchronous_standby_names` includes the standby with this name."""
    names = re.sub(r"(?i)^\s*(any|first)?\s*\d+\s*\(", "", setting)
    found = re.findall(r'"((?:[^"]|"")*)"|([^\s,)]+)', names)
    return any((plain or quoted.replace('""', '"')).lower() in ("*", name.lower()) for quoted, plain in found)
