"""Read the XML metadata of fence agents and OCF resource agents."""

from __future__ import annotations

import re
from typing import Final

from aisexec_ipc.structure import NamedTuple

_PARAMETER: Final = re.compile(r"<parameter\b([^>]*)>")
_ACTION: Final = re.compile(r"<action\b([^>]*)>")
_ATTRIBUTE: Final = re.compile(r"""([\w-]+)\s*=\s*["']([^"']*)["']""")


class Parameter(NamedTuple):
    """One parameter of an agent."""

    required: bool
    formerly: str
    """The obsolete name that the parameter replaces, or its own name."""


def read_parameters(metadata: str) -> dict[str, Parameter]:
    """Return the parameters that an agent's XML metadata declares, by name."""
    found = {}
    for attributes in _PARAMETER.findall(metadata):
        words = dict(_ATTRIBUTE.findall(attributes))
        name = words.get("name", "")
        required = words.get("required") in ("1", "true") and "deprecated" not in words
        found[name] = Parameter(required, words.get("obsoletes", name))
    return found


def can_be_promoted(metadata: str) -> bool:
    """Return True if an OCF resource agent's metadata lists the action `promote`."""
    return any(
        dict(_ATTRIBUTE.findall(words)).get("name") == "promote" for words in _ACTION.findall(metadata)
    )
