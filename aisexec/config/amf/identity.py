"""Parse the user, working directory, resource limits and environment of a `run` step."""

from __future__ import annotations

import re
from typing import Final, TypedDict

from aisexec.config.amf.building import Builder, suggest
from aisexec.config.amf.grammar import Item
from aisexec.config.amf.steps import Step

LIMITS: Final = (
    "as", "core", "cpu", "data", "fsize", "memlock", "msgqueue", "nice", "nofile", "nproc", "rss", "rtprio",
    "rttime", "sigpending", "stack",
)  # fmt: skip
"""The resources of setrlimit(2), under their names in limits.conf(5)."""
UNLIMITED: Final = ("unlimited", "infinity")

_NUMBER: Final = re.compile(r"(\d+)([KMGT]?)")
_FACTORS: Final = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40}
_VARIABLE: Final = re.compile(r"[A-Za-z_]\w*=.*", re.DOTALL)


class Identity(TypedDict):
    """The fields of Component that set up its process."""

    env: tuple[tuple[str, str], ...]
    user: str
    directory: str
    limits: tuple[tuple[str, int, int], ...]


def identity(step: Step, builder: Builder) -> Identity:
    """Return the process settings from a step's `user`, `directory`, `environment` and `limits` lines."""
    user = step.lines["user"].value if "user" in step.lines else ""
    if " " in user or ("user" in step.lines and not user.partition(":")[0]):
        builder.problems.error(step.lines["user"].where, f"user: {user!r}", "write NAME, or NAME:GROUP")
    return {
        "env": _environment(step.environment, builder),
        "user": user,
        "directory": _directory(step.lines.get("directory"), builder),
        "limits": _limits(step.lines.get("limits"), builder),
    }


def _directory(item: Item | None, builder: Builder) -> str:
    if item is not None and not item.value.startswith("/"):
        builder.problems.error(item.where, f"{item.value!r} is a relative path", "use an absolute path")
    return "/" if item is None else item.value


def _environment(items: list[Item], builder: Builder) -> tuple[tuple[str, str], ...]:
    import shlex

    found: dict[str, str] = {}
    for item in items:
        try:
            words = shlex.split(item.value)
        except ValueError as error:
            builder.problems.error(item.where, f"environment: {str(error).lower()}", "close the quotes")
            continue
        for word in words:
            if not _VARIABLE.fullmatch(word):
                what = f"environment: {word!r} is not a variable assignment"
                builder.problems.error(item.where, what, "write NAME=VALUE, in quotes if it contains spaces")
                break
            name, _, found[name] = word.partition("=")
    return tuple(found.items())


def _limits(item: Item | None, builder: Builder) -> tuple[tuple[str, int, int], ...]:
    found = {}
    for word in item.value.split() if item is not None else ():
        assert item is not None
        name, _, value = word.partition("=")
        key = name.lower().removeprefix("limit")
        if key not in LIMITS:
            builder.problems.error(item.where, f"limits: unknown limit {name!r}", suggest(key, LIMITS))
            continue
        soft, _, hard = value.partition(":")
        try:
            found[key] = key, _number(soft), _number(hard or soft)
        except ValueError:
            builder.problems.error(item.where, f"limits: {word!r}", f"write {key}=1024, 64M or unlimited")
    return tuple(found.values())


def _number(text: str) -> int:
    """Parse a limit such as 1024, 64M or unlimited (-1). Raise ValueError if it is invalid."""
    if text in UNLIMITED:
        return -1
    found = _NUMBER.fullmatch(text)
    if found is None:
        raise ValueError(text)
    return int(found[1]) * _FACTORS[found[2]]
