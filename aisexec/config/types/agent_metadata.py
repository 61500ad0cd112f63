"""Reads the actions, timeouts and reloadable parameters from the metadata of an OCF resource agent."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Final

STOP_TIMEOUT: Final = 60.0
"""The stop timeout in seconds, if neither amf.conf nor the agent sets one."""

METADATA_CACHE_SIZE: Final = 64
"""The number of agents whose parsed metadata is cached."""

_ACTION: Final = re.compile(r"<action\b([^>]*)>")
_PARAMETER: Final = re.compile(r"<parameter\b([^>]*)>")
_OCF_VERSION: Final = re.compile(r"<version>\s*1\.0*[1-9]")
_COMMENT: Final = re.compile(r"<!--.*?-->", re.DOTALL)
_ATTRIBUTE: Final = re.compile(r"""([\w-]+)\s*=\s*["']([^"']*)["']""")
_TIME: Final = re.compile(r"(\d+(?:\.\d+)?)\s*(ms|msec|s|sec|m|min|h|hr)?")
_SECONDS: Final = {"ms": 0.001, "msec": 0.001, "m": 60.0, "min": 60.0, "h": 3600.0, "hr": 3600.0}
_PROMOTED_ROLES: Final = ("Promoted", "Master")


@lru_cache(maxsize=METADATA_CACHE_SIZE)
def parse_actions(metadata: str) -> Mapping[str, Mapping[str, str]]:
    """Return the attributes of each action in an agent's metadata.

    An action for the promoted role is listed under its own key, such as `monitor promoted`.
    """
    actions: dict[str, Mapping[str, str]] = {}
    for attributes in _ACTION.findall(metadata):
        words = dict(_ATTRIBUTE.findall(attributes))
        promoted = " promoted" if words.get("role") in _PROMOTED_ROLES else ""
        actions.setdefault(words.get("name", "") + promoted, words)
    return actions


def action_seconds(action: Mapping[str, str], key: str) -> float:
    """Return a duration attribute of an action in seconds, or 0 if it is missing or malformed."""
    match = _TIME.fullmatch(action.get(key, "").strip())
    return float(match[1]) * _SECONDS.get(match[2], 1.0) if match else 0.0


def advised_stop_timeout(metadata: str) -> float:
    """Return the stop timeout of an agent for which amf.conf gives none."""
    return action_seconds(parse_actions(metadata).get("stop", {}), "timeout") or STOP_TIMEOUT


def reloadable_variables(metadata: str) -> frozenset[str]:
    """Return the environment variables of the parameters that the action `reload-agent` applies (OCF 1.1).

    For an older agent, Pacemaker runs `reload` if a parameter without `unique` changes. That is not done
    here: most such agents only have the service read its own files again, and ignore the new parameter.
    """
    metadata = _COMMENT.sub("", metadata)
    if "reload-agent" not in parse_actions(metadata) or not _OCF_VERSION.search(metadata):
        return frozenset()
    parameters = (dict(_ATTRIBUTE.findall(one)) for one in _PARAMETER.findall(metadata))
    marked = (one for one in parameters if one.get("reloadable") in ("1", "true"))
    return frozenset(f"OCF_RESKEY_{one.get('name')}" for one in marked)
