"""Recognises the names of options, parameters and variables whose values are secret."""

from __future__ import annotations

import re
from typing import Final

_WORDS: Final = (
    r"pass|pwd|secret|token|community|credential|(?:api|access)[_-]?key"
    r"|(?:[_-]kg|(?<![a-z0-9])pw|(?<=[a-z0-9])[_-]auth)(?![\w-])"
)
"""The parts of a name that mark a secret. `auth` alone selects a method, as in fence_ipmilan."""

SECRET_NAME: Final = re.compile(rf"(?!.*[_-](?:script|file|path)$).*(?:{_WORDS}).*", re.IGNORECASE)
"""Matches the whole name of a secret, but not that of a file which holds one."""

SUSPECT_WORDS: Final = rf"{_WORDS}|auth|[_-]kg"
"""Reports are passed on to other people, so they also hide what only may be a secret."""
