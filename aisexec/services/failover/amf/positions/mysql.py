"""The positions of the agent `mysql`, which runs MySQL or MariaDB without GTIDs, and the query for them.

A position is the primary's server id, the number of its binary log and an offset in it, as in `1:12:3400`.
The logs of two primaries are unrelated, so positions compare only while one primary runs.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Final

from aisexec.services.failover.amf.positions import mariadb
from aisexec.services.failover.amf.positions.types import Database, ServerState, by_distance

QUERY: Final = (
    f"{mariadb.SESSION} select 'settings', @@read_only, @@server_id; show slave status;"
    f" show master status; select {mariadb.LAST_WORD};\n"
)

MASTER_SERVER_ID: Final = 39
"""A column of `show slave status`. MySQL and MariaDB have the same ones up to here."""

LOG_SIZE: Final = 2**30
"""The bytes that are assumed for each binary log. That is the default of `max_binlog_size`, and its limit."""

_POSITION: Final = re.compile(r"([0-9]{1,10}):([0-9]{1,10}):([0-9]{1,20})")


def distance(position: str, goal: str) -> int | None:
    """Return the bytes that a position lacks of a goal. Across binary logs, that is an estimate."""
    own, wanted = _POSITION.fullmatch(position), _POSITION.fullmatch(goal)
    if not (own and wanted and own[1] == wanted[1]):
        return None
    logs, offset = int(wanted[2]) - int(own[2]), int(wanted[3]) - int(own[3])
    # A large transaction makes a log exceed its size.
    return max(logs * LOG_SIZE + offset, 1) if (logs, offset) > (0, 0) else 0


def parse(output: str) -> ServerState:
    """Read the output of the query. Raises ValueError."""
    rows = [line.split("\t") for line in output.replace(mariadb.PASSWORD_PROMPT, "", 1).split("\n")]
    settings = next((row for row in rows if row[0] == "settings" and len(row) == 3), None)
    if settings is None:
        raise ValueError("the server's answer is incomplete or too long")
    _, read_only, server = settings
    is_writable = read_only in ("0", "OFF")
    status = next((row for row in rows if len(row) > MASTER_SERVER_ID), [""] * (MASTER_SERVER_ID + 1))
    link = mariadb.link_of(status)
    if is_writable or not (link.is_following or link.is_applying):  # a demoted primary runs neither thread
        log = next((row for row in rows if len(row) in (4, 5)), None)  # MySQL has the fifth column
        if log is None:
            raise ValueError("the server has no binary log")
        position = _position(server, *log[:2])
        return link._replace(received=position, applied=position, is_writable=is_writable)
    source = status[MASTER_SERVER_ID]
    return link._replace(
        received=_position(source, status[mariadb.MASTER_LOG_FILE], status[mariadb.READ_MASTER_LOG_POS]),
        applied=_position(source, status[mariadb.RELAY_MASTER_LOG_FILE], status[mariadb.EXEC_MASTER_LOG_POS]),
    )


def _position(server: str, log: str, offset: str) -> str:
    """Return a position, or "" for a replica that has not read any log."""
    position = f"{server}:{log.rpartition('.')[2]}:{offset}"
    return position if _POSITION.fullmatch(position) else ""


DATABASE: Final[Database] = mariadb.DATABASE._replace(
    agent="mysql",
    compare=partial(by_distance, distance),
    distance=distance,
    distance_unit="",
    command=partial(mariadb.command, query=QUERY, no_tls="--loose-skip-ssl"),  # MySQL 8 lacks that option
    parse=parse,
    other_login=partial(mariadb.agents_command, query=QUERY),
)
