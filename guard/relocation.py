"""Points the stop commands of an earlier guard to this installation, whose path changes with a new Python.

A stop that needs the old files fails between their removal and the start of the new guard.
"""

from __future__ import annotations

import sys

from aisexec_guard.core.record import Json, member
from aisexec_guard.launch import AGENTS_COMMANDS, is_launch_of, launch


def relocate(record: Json) -> None:
    """Rewrite the commands in a record or a snapshot. Malformed entries are left to the core."""
    for entry in (*member(record, "resources", list), *member(record, "endings", dict).values()):
        match entry:
            case {"argv": list(argv), "env": dict(env)} | [list(argv), dict(env)]:
                if all(isinstance(text, str) for text in (*argv, *env.values())):
                    _relocate_command(argv, env)


def _relocate_command(argv: list[str], env: dict[str, str]) -> None:
    if is_launch_of("stopper", argv):
        interpreter = launch("stopper")
        argv[: len(interpreter)] = interpreter
    old, new = env.get("HA_SBIN_DIR", ""), str(AGENTS_COMMANDS)
    if old.endswith("/libais/ocf/bin"):  # the command is an agent's, and amf.conf has not set the variable
        argv[:] = [word.replace(old, new) for word in argv]
        env.update({name: value.replace(old, new) for name, value in env.items()})
        env["AISEXEC_PYTHON"] = sys.executable
