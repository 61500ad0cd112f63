"""The positions of Redis and Valkey, and the query for them.

A position is the id of a history and an offset in it, as in `8f3a:1400`. A promotion begins a new history,
and the position then also has the point at which it left the previous one: `c07e:1500,8f3a:1400`. A restart
can begin an unrelated history. A primary's pings advance the offset, too.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import partial
from math import inf
from typing import Final

from aisexec.config.types.cluster import OCF_ROOT
from aisexec.services.base.programs import Command
from aisexec.services.failover.amf.positions.types import END, Database, ServerState, by_distance, detail

QUERY: Final = f"info server\ninfo clients\ninfo replication\necho {END}\n"
"""The client's input. Only Redis 7 and later take several sections in one command."""

SCRIPT: Final = r"""
name=${1##*/} config=$2
if grep -qs '^OCF_RESKEY_rundir_default="/var/run/redis"' "$1"; then name=redis; fi
[ -n "$config" ] || { config=/etc/$name.conf; [ -f $config ] || config=/etc/$name/$name.conf; }
found=$(sed -n 's/^\s*requirepass\s*//p' "$config" 2>/dev/null)
password=${found##*
}
[ -z "$password" ] || export REDISCLI_AUTH="$password"
exec "${3:-/usr/bin/$name-cli}" -s "${4:-/var/run/$name}/${5:-$name.sock}"
"""
"""Runs the client with the password that the agent uses, which is the last one in the server's file.

The agent's default paths follow its file name, except in a renamed copy of an older agent.
"""

NO_PRIMARY: Final = "no-such-master"
"""The host from which the agent has a server replicate while there is no primary."""

_POINT: Final = r"(\w{1,40}):([0-9]{1,20})"
_POSITION: Final = re.compile(f"{_POINT}(?:,{_POINT})?", re.ASCII)
_REFUSAL: Final = re.compile(r"^(?:AUTH failed|NOAUTH|NOPERM|ERR|BUSY|Could not connect)\b.*", re.MULTILINE)
_BUSY: Final = re.compile(r"\bBUSY |max number of clients|reset by peer|closed the connection|Broken pipe")
"""A script runs, or the server is full. The client may then notice only that its connection is closed."""
_COUNT: Final = re.compile(r"^(connected_clients|connected_slaves|maxclients):([0-9]{1,10})\b", re.MULTILINE)
_SILENCE: Final = re.compile(r"^slave[0-9]+:.*,lag=([0-9]{1,10})\b", re.MULTILINE)

SILENCE_MAX: Final = 2
"""The most whole seconds since the last acknowledgement of a connected replica. It sends one per second."""

FULL_SHARE: Final = 0.9
"""The share of `maxclients` from which a server counts as full, because its clients come and go."""


def distance(position: str, goal: str) -> int | None:
    """Return the bytes of a goal's replication stream that a position lacks, if they share a history."""
    own, wanted = _offsets(position), _offsets(goal)
    shared = [min(offset, own[history]) for history, offset in wanted.items() if history in own]
    return max(wanted.values()) - max(shared) if shared else None


def _offsets(position: str) -> dict[str, int]:
    """Return how far a position has come in each history. The result is empty if it is malformed."""
    if not (found := _POSITION.fullmatch(position)):
        return {}
    history, offset, previous, end = found.groups()
    return ({previous: int(end)} if previous else {}) | {history: int(offset)}


def command(variables: Mapping[str, str]) -> Command:
    """Return the query, with the client, socket and password that the agent uses."""
    provider = variables.get("OCF_RESOURCE_PROVIDER", "heartbeat")
    agent = f"{OCF_ROOT}/resource.d/{provider}/{variables.get('OCF_RESOURCE_TYPE', 'redis')}"
    names = "config", "client_bin", "rundir", "socket_name"
    paths = (variables.get(f"OCF_RESKEY_{name}", "") for name in names)
    argv = "/bin/bash", "--norc", "-c", SCRIPT, "redis-position", agent, *paths
    env = {name: variables[name] for name in ("BASH_ENV", "HA_SBIN_DIR") if name in variables}
    return Command(argv, env, keeps=False, input=QUERY, last_line=END)


def parse(output: str) -> ServerState:
    """Read the output of the query. Raises ValueError."""
    info = {name: value for name, _, value in (line.partition(":") for line in output.splitlines())}
    try:
        run, is_primary = info["run_id"], info["role"] == "master"
        # Redis applies each command when it has arrived whole, so the rest of its input does not count.
        position = f"{info['master_replid']}:{info['master_repl_offset']}"
        if (first_own_byte := int(info["second_repl_offset"])) > 0:
            position += f",{info['master_replid2']}:{first_own_byte - 1}"
    except (KeyError, ValueError):
        refusal = _REFUSAL.search(output)  # the client exits with 0 all the same
        problem = refusal[0].strip() if refusal else "the server's answer is incomplete"
        raise ValueError(detail(problem)) from None
    if not _offsets(position):
        raise ValueError(f"'{detail(position)}' is no position")
    source = info.get("master_host", "")
    return ServerState(
        received=position,
        applied=position,
        run=detail(run),
        is_writable=is_primary,
        source="" if source == NO_PRIMARY else detail(source),
        is_following=info.get("master_link_status") == "up",
        is_applying=not is_primary,
    )


def is_busy(output: str) -> bool:
    """Return True if a client's output shows a long script, or that nearly all connections are in use."""
    counts = {name: int(count) for name, count in _COUNT.findall(output)}
    limit = counts.pop("maxclients", inf)
    return sum(counts.values()) >= FULL_SHARE * limit or _BUSY.search(output) is not None


def hears_replicas(output: str) -> bool:
    """Return True if the output of the query lists replicas, and each has just sent an acknowledgement."""
    return max(map(int, _SILENCE.findall(output)), default=inf) <= SILENCE_MAX


DATABASE: Final = Database(
    "redis", partial(by_distance, distance), distance, "bytes", command, parse, is_busy=is_busy
)
