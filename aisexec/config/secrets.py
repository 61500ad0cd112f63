"""The settings of corosync.conf that only root may see, because they are or may contain passwords."""

from __future__ import annotations

import re
from typing import Final

SECRET: Final = frozenset(
    {
        ("totem", "key"), ("amf", "fence"), ("nodelist.node", "fence"), ("amf.fence_device", "agent"),
        ("amf.fence_device", "node"),
    }
)  # fmt: skip
"""The section and name of each key whose value must never appear in a message."""

NOT_SHOWN: Final = "(not shown)"

_SECRET_LINE: Final = re.compile(
    r"(?:fence|agent|key)\b|node[ \t]*[:=][ \t]*[^ \t{]|.*(?:fence_\w+ +\S*[=-]|passw)"
)


def may_be_secret(line: str) -> bool:
    """Return True if a line that cannot be parsed may have been meant to set one of these keys."""
    return _SECRET_LINE.match(line) is not None and any(blank in line for blank in " \t:=")
