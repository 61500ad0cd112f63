"""Words the stop command that a container lacks. The guard's module of this name recognises containers."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from posixpath import basename

from aisexec_guard.core.containers import CLIENTS, Start, starts_in


def is_engine_client(command: Sequence[str]) -> bool:
    """Return True if the unit with the program's name runs a container engine, and not this command."""
    return basename(command[0]) in CLIENTS and ("system", "service") not in pairwise(command)


def stop_advice(command: Sequence[str], service: str) -> str:
    """Return how to give a command that starts a container its stop command, or "" for any other command."""
    return next((_advice(start, service, "stop = ") for start in starts_in(command)), "")


def unit_stop_advice(start: Start, unit: str) -> str:
    """Return how to give the systemd unit that starts a container its stop command."""
    name = "".join(letter if letter.isalnum() else "-" for letter in unit.removesuffix(".service"))
    # With the prefix, the unit does not fail if the container has already gone.
    return f"{_advice(start, name, 'ExecStop=-')} to the unit on each node"


def _advice(start: Start, default_name: str, key: str) -> str:
    import shlex  # imported late, because most services have no container

    client = shlex.join(start.client)
    if any(word.endswith("compose") for word in start.client):
        return f"add `{key}{client} {'down' if start.verb == 'run' else 'stop'}`"
    if start.verb == "play":  # the command is `kube play`, or `play kube` in its older form
        files = [word for word in start.arguments if not word.startswith("-")]
        words = *(word for word in start.client if word != "kube"), "kube", "down", *files[-1:]
        return f"add `{key}{shlex.join(words)}`"
    if start.verb == "start":  # the container has been created beforehand, so it must not be removed
        return f"add `{key}{client} stop -t 5 {shlex.join(start.arguments[-1:])}`"
    options = [part for word in start.arguments for part in word.split("=", 1)]
    name = next((value for option, value in pairwise(options) if option == "--name"), "")
    container = shlex.quote(name or default_name)
    # `stop` alone fails if there is no container.
    line = f'{key}sh -c "{client} stop -t 5 {container}; {client} rm --force {container}"'
    if basename(start.client[0]) == "podman":
        line = f"{key}{client} rm --force --ignore --time 5 {container}"
    return f"add `{line}`" if name else f"put `--name {container}` after run, and add `{line}`"
