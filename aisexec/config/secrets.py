"""The settings of corosync.conf that only root may see, because they are or may contain passwords."""

from __future__ import annotations

import re
from typing import Final

from aisexec.services.fencing.fence_agents import SECRET_OPTION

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

_WITH_OPTIONS: Final = re.compile(r"(?:^|[{#])[ \t]*(?:fence|agent|node|environment)[ \t]*[:=](.*)", re.M)
_TOTEM_KEY: Final = re.compile(r"^[ \t]*key[ \t]*:", re.M)
_OPTION_NAME: Final = re.compile(r"(?<![\w-])(?:([\w-]{1,64})=\S|--([\w-]{1,64})[ \t]+\S)")
_WITHOUT_NAME: Final = re.compile(
    r"(?<!\S)-[Pxztvq]{0,6}(?:[psc][ \t]*\S|P[ \t]*[^\s-])|://[^\s/:@]*:[^\s/@]+@"
)
"""A short option that is a secret to some agent, or a URL with a password. -P without a value is lanplus."""


def has_password(options: str) -> bool:
    """Return True if a command or its options have a secret, in any of the forms that agents accept."""
    text = re.sub(r"""["'\\]""", "", options)
    names = (assigned or long for assigned, long in _OPTION_NAME.findall(text))
    return any(map(SECRET_OPTION.fullmatch, names)) or _WITHOUT_NAME.search(text) is not None


def file_has_password(content: bytes) -> bool:
    """Return True if a file has `totem.key`, or the password of a fence agent or service, even in a comment.
    """
    text = content.decode("utf-8", "replace")
    lines = _WITH_OPTIONS.findall(text) + _WITH_OPTIONS.findall(re.sub(r"\\[ \t\r]*\n", " ", text))
    return _TOTEM_KEY.search(text) is not None or any(map(has_password, lines))


def may_be_secret(line: str) -> bool:
    """Return True if a line that cannot be parsed may have been meant to set one of these keys."""
    is_suspect = _SECRET_LINE.match(line) is not None or has_password(line)
    return is_suspect and any(blank in line for blank in " \t:=")
