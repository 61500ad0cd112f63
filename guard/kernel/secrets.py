"""Removes a service's secrets from its output, before anything keeps or logs it."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from typing import Final

from aisexec_guard.protocol import AGENT_SECRETS, NOT_SHOWN, SECRET_MIN

OWN_PREFIXES: Final = ("SA_AMF_", "OCF_", "AISEXEC_CHECK_")
"""The prefixes of the variables that the daemon sets by itself."""


def secrets_in(env: Mapping[str, str]) -> list[str]:
    """Return the values that come from a service's `environment` lines, or an agent's passwords."""
    if "SA_AMF_COMPONENT_NAME" not in env:
        return []
    if "OCF_RESOURCE_INSTANCE" in env:
        # The daemon parses the metadata, and the output of commands that are no action.
        is_parsed = env.get("OCF_RESKEY_CRM_meta_name", "meta-data") == "meta-data"
        return [] if is_parsed or AGENT_SECRETS not in env else [env[AGENT_SECRETS]]
    return [value for name, value in env.items() if not name.startswith(OWN_PREFIXES)]


class SecretFilter:
    """Replaces secrets in a stream of bytes, even those that arrive in pieces."""

    def __init__(self, secrets: Iterable[str]) -> None:
        lines = {os.fsencode(line) for one in secrets for line in one.split("\n") if len(line) >= SECRET_MIN}
        longest_first = sorted(lines, key=len, reverse=True)
        self._pattern = re.compile(b"|".join(map(re.escape, longest_first))) if lines else None
        self._longest = max(map(len, lines), default=0)
        self.held = b""
        """The end of an unfinished line, where a secret may begin."""

    def feed(self, data: bytes) -> bytes:
        """Take the next bytes, and return those that may be shown by now."""
        if self._pattern is None:
            return data
        data, parts, position = self.held + data, [], 0
        decided = max(data.rfind(b"\n") + 1, len(data) - self._longest + 1)
        for found in self._pattern.finditer(data):
            if found.start() >= decided:
                break
            parts += [data[position : found.start()], NOT_SHOWN.encode()]
            position = found.end()
        decided = max(decided, position)
        self.held = data[decided:]
        return b"".join(parts) + data[position:decided]

    def rest(self) -> bytes:
        """Return what `feed` has held back, as it may be shown if nothing follows."""
        return b"" if self._pattern is None else self._pattern.sub(NOT_SHOWN.encode(), self.held)
