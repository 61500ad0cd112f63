"""Find the operator's own scripts that a configuration names, since no package brings them to a new node."""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Iterable, Iterator
from typing import Final

from aisexec.config.types.cluster import OCF_ROOT

PACKAGED: Final = re.compile(r"/(usr/(?!local/)|s?bin/|lib(64)?/)")
"""The directories that belong to the distribution."""
PACKAGED_PROVIDERS: Final = ("aisexec", "heartbeat", "linbit", "pacemaker", "rabbitmq")
LOCAL_PATH: Final = "/usr/local/sbin:/usr/local/bin"

_AGENT: Final = re.compile(r"ocf::?([\w.-]+):([\w.-]+)")
_KEY: Final = re.compile(r"\s*(\w+)\s*[=:](.*)")
"""A line of amf.conf or of corosync.conf, with its key and value."""


def own_scripts(texts: Iterable[str]) -> list[str]:
    """Return the paths of the scripts on this node that the texts of configuration files name.

    Every word counts, because a script can also be an argument or a parameter of an agent. Scripts on a
    file system that a service mounts move with that service.
    """
    paths: list[str] = []
    shared: list[str] = []
    for line in (line for text in texts for line in text.splitlines()):
        key, value = found.groups() if (found := _KEY.match(line)) else ("", line)
        if key == "mount":
            shared += [os.path.join(directory, "") for directory in value.split()[1:2]]
        else:
            paths += _named_paths(value, starts_value=bool(key))
    return [path for path in dict.fromkeys(paths) if not path.startswith(tuple(shared)) and _is_script(path)]


def _named_paths(value: str, *, starts_value: bool) -> Iterator[str]:
    try:
        words = shlex.split(value.rstrip().removesuffix("\\"), comments=True)
    except ValueError:  # the quotes continue on another line
        words = value.partition("#")[0].split()
    if starts_value and words and "/" not in words[0] and (path := shutil.which(words[0], path=LOCAL_PATH)):
        yield path
    # A quoted word may be a path with spaces, or a command line for a shell.
    for word in (part for whole in words for part in (whole, *whole.split())):
        if (agent := _AGENT.fullmatch(word)) and agent[1] not in PACKAGED_PROVIDERS:
            yield f"{OCF_ROOT}/resource.d/{agent[1]}/{agent[2]}"
        elif (path := word.rpartition("=")[2]).startswith("/") and not PACKAGED.match(path):
            yield path


def _is_script(path: str) -> bool:
    if not os.path.isfile(path):  # opening a device, such as the watchdog, has effects
        return False
    try:
        with open(path, "rb") as file:
            return file.read(2) == b"#!"
    except OSError:
        return False
