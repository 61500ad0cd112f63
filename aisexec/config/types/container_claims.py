"""Tells from a systemd unit's commands which containers are provably that unit's.

A command that leaves any doubt claims nothing. So does one that may address another engine than the
machine's own, such as a remote or a rootless one.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final

from aisexec_guard.core.containers import client_calls, commands_of, unwrapped
from aisexec_ipc.structure import NamedTuple

RESTARTING_UNITS: Final = {
    "docker": ("docker.service", "snap.docker.dockerd.service"),
    "nerdctl": ("containerd.service",),
    "podman": ("podman-restart.service",),
}
"""For each client, the units whose start applies the containers' restart policies."""

CLAIM_PROPERTIES: Final = (
    "ExecStart", "ExecStop", "ExecStopPost", "WorkingDirectory", "User", "Environment", "EnvironmentFiles",
)  # fmt: skip

_OTHER_ENGINE: Final = (
    "DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CONFIG", "CONTAINER_HOST", "CONTAINER_CONNECTION",
    "CONTAINERS_STORAGE_CONF", "CONTAINERD_ADDRESS", "CONTAINERD_NAMESPACE",
)  # fmt: skip
_USER_SWITCHES: Final = ("sudo", "runuser", "setpriv")
_VARIABLE: Final = re.compile(r"\$\{(\w+)\}|\$(\w+)")
_ASSIGNMENT: Final = re.compile(r"([A-Za-z_]\w*)=(.*)")

_RUN_FLAGS: Final = re.compile(
    r"-[ditPq]+|--(detach|interactive|tty|rm|rmi|init|privileged|read-only|replace|publish-all|quiet"
    r"|sig-proxy|no-healthcheck|no-hosts|oom-kill-disable|env-host|http-proxy|tls-verify|disable-content-trust)"
)
"""The options of `run` that take no value."""
_VALUE_OPTIONS: Final = re.compile(
    r"-[ts]|--(time|timeout|signal|detach-keys|cidfile|filter|scale|pull|rmi|wait-timeout|exit-code-from"
    r"|attach-service|no-attach|checkpoint|checkpoint-dir)"
)
"""The options of the other verbs that take a value."""
_COMPOSE_FLAGS: Final = re.compile(r"--(compatibility|verbose|no-ansi|all-resources)")


class Project(NamedTuple):
    """The containers of a call of Compose."""

    name: str
    """It is empty unless the unit sets it. Compose then takes it from its files or its directory."""
    directory: str
    files: tuple[str, ...]
    """The absolute paths, or nothing if Compose looks for its default files."""
    env_files: tuple[str, ...]
    services: tuple[str, ...]
    """The services that the command names, or nothing for all."""
    has_profile: bool


class Claim(NamedTuple):
    """A container with this name, or else those of a project."""

    client: str
    """The program that asks the engine."""
    name: str = ""
    project: Project | None = None
    policy: str = ""
    """The value of the command's `--restart`."""

    @property
    def is_exact(self) -> bool:
        """False if the claim may cover other units' containers, because no label tells their profile."""
        return self.project is None or bool(self.project.services) or not self.project.has_profile

    @property
    def engine(self) -> str:
        """The key in RESTARTING_UNITS."""
        return posixpath.basename(self.client)


def claims_of_unit(properties: Mapping[str, str], variables: Mapping[str, str]) -> list[Claim]:
    """Return what a unit starts, or what it stops if a script starts it. `variables` is its environment."""
    directory = properties.get("WorkingDirectory", "").lstrip("!-") or "/"
    is_root = properties.get("User", "") in ("", "root", "0")

    def claims_in(*names: str) -> Iterator[Claim]:
        for command in commands_of(properties, *names):
            yield from claims_of(_expand(command, variables), directory, variables, is_root=is_root)

    claims = list(claims_in("ExecStart"))
    if not any(claim.name or claim.project for claim in claims):
        claims += claims_in("ExecStop", "ExecStopPost")
    return list(dict.fromkeys(claims))


def _expand(command: Sequence[str], variables: Mapping[str, str]) -> list[str]:
    text = " ".join(command[1:])
    expanded = _VARIABLE.sub(lambda found: variables.get(found[1] or found[2], found[0]), text)
    return [command[0], *expanded.split()]


def claims_of(
    command: Sequence[str], directory: str, variables: Mapping[str, str], *, is_root: bool = True
) -> Iterator[Claim]:
    """Yield the containers that a command starts or stops."""
    words = list(unwrapped(command))
    for place, call in client_calls(command):
        before = words[:place]
        assigned = filter(None, map(_ASSIGNMENT.fullmatch, before))
        environment = {**variables, **{found[1]: found[2] for found in assigned}}
        program = posixpath.basename(call[0])
        engine = program.removesuffix("-compose")
        is_switched = any(posixpath.basename(word) in _USER_SWITCHES for word in before)
        is_rootless = engine != "docker" and (is_switched or not is_root)
        if engine not in RESTARTING_UNITS or is_rootless or any(map(environment.get, _OTHER_ENGINE)):
            continue
        if program != engine:
            client, arguments = engine, ["compose", *call[1:]]
        else:
            client, arguments = call[0], call[2:] if call[1:2] == ["container"] else call[1:]
        if arguments[:1] == ["compose"]:
            places = (target for word, target in pairwise(before) if word == "cd")
            if project := _project(arguments[1:], posixpath.join(directory, *places), environment):
                yield Claim(client, project=project)
        elif arguments:
            yield from _named(client, arguments[0], arguments[1:])


def _named(client: str, verb: str, arguments: Sequence[str]) -> Iterator[Claim]:
    if verb == "run":
        options = dict(_leading_options(arguments, _RUN_FLAGS)[0])
        yield Claim(client, options.get("--name", ""), policy=options.get("--restart", ""))
    elif verb in ("start", "stop", "kill", "rm"):
        yield from (Claim(client, name) for name in _operands(arguments))


def _project(arguments: Sequence[str], directory: str, environment: Mapping[str, str]) -> Project | None:
    options, rest = _leading_options(arguments, _COMPOSE_FLAGS)

    def values(*names: str) -> list[str]:
        return [value for option, value in options if option in names]

    def paths(names: Sequence[str]) -> tuple[str, ...]:
        return tuple(posixpath.normpath(posixpath.join(directory, name)) for name in names if name)

    has_profile = bool(values("--profile") or environment.get("COMPOSE_PROFILES"))
    is_remote = values("-H", "--host", "-c", "--context")
    if is_remote or not rest or rest[0] not in ("up", "start", "stop", "down"):
        return None
    files = paths(values("-f", "--file") or environment.get("COMPOSE_FILE", "").split(":"))
    home = paths(values("--project-directory")) or tuple(map(posixpath.dirname, files)) or paths(["."])
    name = [environment.get("COMPOSE_PROJECT_NAME", ""), *values("-p", "--project-name")][-1]
    services = tuple(_operands(rest[1:]))
    return Project(name, home[0], files, paths(values("--env-file")), services, has_profile)


def _leading_options(
    arguments: Sequence[str], flags: re.Pattern[str]
) -> tuple[list[tuple[str, str]], list[str]]:
    """Return the options before the first operand, each with its value, and the remaining words."""
    options = []
    rest = list(arguments)
    while rest and rest[0].startswith("-"):
        option, is_joined, value = rest.pop(0).partition("=")
        if not (is_joined or option.startswith("--") or flags.fullmatch(option)):
            option, value = option[:2], option[2:]  # as in -p80:80
        if not (is_joined or value or flags.fullmatch(option)) and rest:
            value = rest.pop(0)
        options.append((option, value))
    return options, rest


def _operands(arguments: Sequence[str]) -> Iterator[str]:
    for previous, word in pairwise(["", *arguments]):
        if "<" in word or ">" in word:  # a shell's redirection ends the arguments
            return
        if not (word.startswith("-") or _VALUE_OPTIONS.fullmatch(previous)):
            yield word
