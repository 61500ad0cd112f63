"""Recognises the commands and systemd units that start and stop containers.

A container runs in a cgroup of its engine, so it outlives the client that has started it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile
from posixpath import basename
from typing import Final, NamedTuple

from aisexec_guard.core.time_spans import parse_time_span

CLIENTS: Final = ("docker", "podman", "podman-remote", "nerdctl", "docker-compose", "podman-compose")
ENGINE_UNITS: Final = frozenset(
    {
        "docker.service", "docker.socket", "snap.docker.dockerd.service", "containerd.service",
        "podman.service", "podman.socket",
    }
)  # fmt: skip
_SHELLS: Final = ("sh", "bash", "dash")
WRAPPERS: Final = (*_SHELLS, "env", "nice", "ionice", "sudo", "runuser", "setpriv")
SEPARATORS: Final = (";", "&&", "||", "|", "&")
_START_VERBS: Final = ("run", "start", "up", "play")
_OTHER_VERBS: Final = ("exec", "logs", "events", "wait", "attach", "build", "pull", "rm", "stop", "system")
"""The subcommands that start no container, so that a later word `run` is only their argument."""

_CGROUP_MODE: Final = re.compile(r"(?:^| )--cgroups[= ](\S+)")
_IN_CALLERS_CGROUP: Final = frozenset({"split", "disabled"})
"""In these modes of podman-run(1), the container gets no cgroup elsewhere.

Quadlet passes the first, but its `PodmanArgs=` can override that with a further option.
"""
_REMOTE_OPTIONS: Final = ("--remote", "-r", "--url", "--connection", "-c")
_MAY_DETACH: Final = re.compile(r"(?:^| )(?:--detach|-[a-zA-Z]*d|\$)|(?<![&>])&(?![&>])")
"""Matches an option that detaches, a variable that may hold such an option, or a shell's background job."""

_STOPS: Final = ("ExecStop", "ExecStopPost")
_REQUIRES: Final = ("Requires", "Requisite", "BindsTo")
_FOLLOWS: Final = ("Wants", "After")
_TIMES: Final = tuple(f"{edge}TimestampMonotonic" for edge in ("InactiveExit", "ActiveExit", "InactiveEnter"))
"""The microseconds at which a unit's start began, its stop began, and its stop ended."""
CONTAINER_PROPERTIES: Final = ("ExecStart", *_STOPS, *_REQUIRES, *_FOLLOWS, "TimeoutStopUSec", *_TIMES)
"""The properties of a unit that this module reads. Each command is one line of its property's value."""
_COMMAND: Final = re.compile(r"\{ path=(.*?) ; argv\[\]=\S*(.*?) ; ignore_errors=")
_TIMER_LEAD: Final = 1.0
"""The seconds by which the timer of a stop may precede its timestamp, as systemd forks between the two."""
_UNCONFIRMED_RUN: Final = re.compile(r" ; code=(?!exited ; status=0)")


class Start(NamedTuple):
    """A call of an engine's client that starts a container."""

    client: Sequence[str]
    """The words before the verb."""
    verb: str
    arguments: Sequence[str]

    @property
    def stays_in_cgroup(self) -> bool:
        """True if the container lives in the cgroup of the caller, and dies with it."""
        is_remote = any(word.partition("=")[0] in _REMOTE_OPTIONS for word in self.client)
        is_local_podman = basename(self.client[0]) == "podman" and not is_remote
        modes = _CGROUP_MODE.findall(" ".join(self.arguments))
        return is_local_podman and bool(modes) and _IN_CALLERS_CGROUP.issuperset(modes)

    @property
    def ends_with_client(self) -> bool:
        """True if an attached client leaves no container. Compose leaves those that a service depends on."""
        is_compose = any(basename(word).endswith("compose") for word in self.client)
        return self.verb == "run" and (not is_compose or "--no-deps" in self.arguments)


def starts_in(command: Sequence[str]) -> Iterator[Start]:
    """Yield the starts of containers in a command, including those in a shell's script."""
    for _, words in client_calls(command):
        verb = next((word for word in words if word in (*_START_VERBS, *_OTHER_VERBS)), "")
        if verb in _START_VERBS:
            place = words.index(verb)
            yield Start(words[:place], verb, words[place + 1 :])


def stops_container(properties: Mapping[str, str]) -> bool:
    """Return True if a unit has a container that only the unit's stop commands can end."""
    return _has_engine(properties, _REQUIRES)


def may_stop_container(properties: Mapping[str, str]) -> bool:
    """Return True if a unit's stop commands may end a container. A mere proxy also follows the engine."""
    return _has_engine(properties, (*_REQUIRES, *_FOLLOWS))


def _has_engine(properties: Mapping[str, str], relations: Sequence[str]) -> bool:
    stops = commands_of(properties, *_STOPS)
    starts = [start for command in commands_of(properties, "ExecStart") for start in starts_in(command)]
    if not stops:
        return False
    if starts:
        return not all(start.stays_in_cgroup for start in starts)
    related = " ".join(properties.get(name, "") for name in relations).split()
    return any(map(client_calls, stops)) or not ENGINE_UNITS.isdisjoint(related)


def has_interrupted_stop(properties: Mapping[str, str]) -> bool:
    """Return True if systemd may have ended a container's stop at TimeoutStopSec. This also reads Result.

    TimeoutStartSec and RuntimeMaxSec give the same result. systemd forgets how the commands have ended at
    each daemon-reload, so the length of the stop tells these cases apart.
    """
    if properties.get("Result") != "timeout" or not stops_container(properties):
        return False
    runs = "\n".join(properties.get(name, "") for name in _STOPS)
    started, stopped, ended = (int(properties.get(name) or 0) / 1e6 for name in _TIMES)
    timeout = parse_time_span(properties.get("TimeoutStopUSec", ""))
    has_lasted = started < stopped and ended - stopped + _TIMER_LEAD >= timeout
    return " ; code=killed" in runs or (has_lasted and _UNCONFIRMED_RUN.search(runs) is not None)


def unstopped_container(properties: Mapping[str, str]) -> Start | None:
    """Return the start of a container that outlives its unit, because the unit has no stop command."""
    if commands_of(properties, *_STOPS):
        return None
    for command in commands_of(properties, "ExecStart"):
        # systemd waits for the commands of such a unit, and an attached `run` waits for its container's exit.
        is_awaited = properties.get("Type") == "oneshot" and not _MAY_DETACH.search(" ".join(command))
        for start in starts_in(command):
            if not (start.stays_in_cgroup or (is_awaited and start.ends_with_client)):
                return start
    return None


def commands_of(properties: Mapping[str, str], *names: str) -> list[list[str]]:
    """Return a unit's commands. systemctl does not quote, so an argument with spaces becomes several."""
    found = (match for name in names for match in _COMMAND.finditer(properties.get(name, "")))
    return [[match[1], *match[2].split()] for match in found]


def client_calls(command: Sequence[str]) -> list[tuple[int, list[str]]]:
    """Return the calls of an engine's client in a command, each after its place in `unwrapped`."""
    words = unwrapped(command)
    places = (place for place, word in enumerate(words) if basename(word) in CLIENTS)
    return [(place, list(takewhile(lambda word: word not in SEPARATORS, words[place:]))) for place in places]


def unwrapped(command: Sequence[str]) -> Sequence[str]:
    """Return the words among which a client may be, including those of a shell's script."""
    if basename(command[0]) not in WRAPPERS:
        return command if basename(command[0]) in CLIENTS else ()
    if not any(basename(word) in _SHELLS for word in command):
        return command
    return [word.strip("\"'") for word in " ".join(command).replace(";", " ; ").split()]
