"""Tells from a systemd unit's commands which containers are provably that unit's.

A claim that leaves any doubt is not exact, and stops nothing. A command claims nothing if it may address
another engine than the machine's own, such as a remote or a rootless one.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise, takewhile
from typing import Final

from aisexec_guard.core.containers import SEPARATORS, WRAPPERS, client_calls, commands_of, unwrapped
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
_PREFIX: Final = re.compile(rf"(?:(?:(?:\S*/)?(?:{'|'.join(WRAPPERS)}|exec)|-[ug] \S+|-\S*|\w+=\S*|\d+) )*")
"""The words that may precede a program in its command. After others, such as ssh, it is an argument."""
_CONTAINER_NAME: Final = re.compile(r"\w[\w.-]*")

_STARTS: Final = ("run", "start", "up")
_STOPS: Final = ("stop", "kill", "rm", "down")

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
_COMPOSE_VERBS: Final = ("up", "start", "stop", "down")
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


class Claim(NamedTuple):
    """A container with this name, or else those of a project."""

    client: str
    """The program that asks the engine."""
    name: str = ""
    project: Project | None = None
    policy: str = ""
    """The value of the command's `--restart`."""
    is_exact: bool = True
    """False if the containers may be another's. Such a claim only protects them while its unit is active."""

    @property
    def engine(self) -> str:
        """The key in RESTARTING_UNITS."""
        return posixpath.basename(self.client)


def claims_of_unit(properties: Mapping[str, str], variables: Mapping[str, str]) -> list[Claim]:
    """Return the containers that a unit starts or stops. `variables` is its environment."""
    directory = properties.get("WorkingDirectory", "").lstrip("!-") or "/"
    is_root = properties.get("User", "") in ("", "root", "0")

    def claims_in(commands: Sequence[Sequence[str]], verbs: Sequence[str]) -> list[Claim]:
        found = (claims_of(command, directory, variables, verbs, is_root=is_root) for command in commands)
        return [claim for claims in found for claim in claims]

    starts = [_expand(command, variables) for command in commands_of(properties, "ExecStart")]
    stops = [_expand(command, variables) for command in commands_of(properties, "ExecStop", "ExecStopPost")]
    started = claims_in(starts, _STARTS)
    restarted = {_subject(claim) for claim in claims_in(stops, _STARTS)}
    stopped = [claim for claim in claims_in(stops, _STOPS) if _subject(claim) not in restarted]
    if not stopped and len(started) == 1 and _ends_with_start(starts[-1]):
        return started
    # A unit may start a shared container that it needs, but it stops only its own.
    claims = [_narrowed(claim, started) for claim in stopped]
    return list(dict.fromkeys([*claims, *(claim._replace(is_exact=False) for claim in started)]))


def _subject(claim: Claim) -> tuple[str, Project | None]:
    """Return what the claims of one container, or of one project, have in common."""
    return claim.name, claim.project and claim.project._replace(services=(), env_files=())


def _ends_with_start(command: Sequence[str]) -> bool:
    """Return True if a start is the last thing that a command does, and so prepares no other program."""
    words = unwrapped(command)
    ends = ((place + len(call), call) for place, call in client_calls(command))
    return any(end == len(words) and not set(call).isdisjoint(_STARTS) for end, call in ends)


def _narrowed(stopped: Claim, started: Sequence[Claim]) -> Claim:
    """Limit the stop of a whole project to the services that the unit starts."""
    if stopped.project is None or stopped.project.services:
        return stopped
    starts = [claim for claim in started if _subject(claim) == _subject(stopped)]
    lists = [claim.project.services for claim in starts if claim.project]
    if lists and all(lists):
        services = tuple(service for listed in lists for service in listed)
        return stopped._replace(project=stopped.project._replace(services=services))
    return stopped._replace(is_exact=stopped.is_exact and all(claim.is_exact for claim in starts))


def _expand(command: Sequence[str], variables: Mapping[str, str]) -> list[str]:
    text = " ".join(command[1:])
    expanded = _VARIABLE.sub(lambda found: variables.get(found[1] or found[2], found[0]), text)
    return [command[0], *expanded.split()]


def claims_of(
    command: Sequence[str],
    directory: str,
    variables: Mapping[str, str],
    verbs: Sequence[str] = _STARTS,
    *,
    is_root: bool = True,
) -> Iterator[Claim]:
    """Yield the containers to which a command applies one of these verbs."""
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
        is_exact = _is_program(command, place)
        if arguments[:1] == ["compose"]:
            places = (target for word, target in pairwise(before) if word == "cd")
            home = posixpath.join(directory, *places)
            if project := _project(arguments[1:], verbs, home, environment):
                # No label tells a container's profile.
                has_profile = "--profile" in " ".join(arguments) or environment.get("COMPOSE_PROFILES")
                is_exact &= bool(project.services or not has_profile)
                yield Claim(client, project=project, is_exact=is_exact)
        elif arguments and arguments[0] in verbs:
            for name, policy in _named(arguments[0], arguments[1:]):
                yield Claim(client, name, policy=policy, is_exact=is_exact)


def _is_program(command: Sequence[str], place: int) -> bool:
    """Return True if the word at a place of `unwrapped` is run, and is no argument of another program."""
    prefix = list(takewhile(lambda word: word not in SEPARATORS, reversed(unwrapped(command)[:place])))
    script = " ".join(" ".join(command).replace(";", " ; ").split()[:place])
    is_quoted = any(script.count(quote) % 2 for quote in "\"'")
    return not is_quoted and _PREFIX.fullmatch("".join(f"{word} " for word in reversed(prefix))) is not None


def _named(verb: str, arguments: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield the name of each container of a call, with the restart policy that the call gives it."""
    if verb == "run":
        options = dict(_leading_options(arguments, _RUN_FLAGS)[0])
        yield options.get("--name", ""), options.get("--restart", "")
    elif verb != "kill" or not any(word.startswith(("-s", "--signal")) for word in arguments):
        # The words after a shell's `$(` are no names.
        yield from ((name, "") for name in takewhile(_CONTAINER_NAME.fullmatch, _operands(arguments)))


def _project(
    arguments: Sequence[str], verbs: Sequence[str], directory: str, environment: Mapping[str, str]
) -> Project | None:
    options, rest = _leading_options(arguments, _COMPOSE_FLAGS)

    def values(*names: str) -> list[str]:
        return [value for option, value in options if option in names]

    def paths(names: Sequence[str]) -> tuple[str, ...]:
        return tuple(posixpath.normpath(posixpath.join(directory, name)) for name in names if name)

    is_remote = values("-H", "--host", "-c", "--context")
    if is_remote or not rest or rest[0] not in verbs or rest[0] not in _COMPOSE_VERBS:
        return None
    files = paths(values("-f", "--file") or environment.get("COMPOSE_FILE", "").split(":"))
    home = paths(values("--project-directory")) or tuple(map(posixpath.dirname, files)) or paths(["."])
    name = [environment.get("COMPOSE_PROJECT_NAME", ""), *values("-p", "--project-name")][-1]
    services = tuple(_operands(rest[1:]))
    return Project(name, home[0], files, paths(values("--env-file")), services)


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
