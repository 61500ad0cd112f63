"""Search DRBD's configuration for handlers that need Pacemaker."""

from __future__ import annotations

import os
import re
from typing import Final

from aisexec.config.limits import FILE_SIZE_MAX

FILES_MAX: Final = 1000
"""The most files that are searched. Any further files are left unchecked."""

_INCLUDE: Final = re.compile(r'\binclude\s+"?([^";]+)')
_HANDLER: Final = re.compile(r"\b(?:crm-(?:un)?fence-peer[\w.]*|stonith_admin-fence-peer[\w.]*)")


def pacemaker_handler(path: str) -> str:
    """Return the name and place of such a handler in a file or in those that it includes, or ""."""
    import glob  # only a thorough check needs it, so a normal start does not pay for it

    files = [os.path.realpath(path)]
    for file in files:  # the list grows by the included files
        for number, line in enumerate(_lines(file), start=1):
            code = line.partition("#")[0]
            if found := _HANDLER.search(code):
                return f"{found[0]} ({file}:{number})"
            for pattern in _INCLUDE.findall(code):
                matches = sorted(glob.glob(os.path.join(os.path.dirname(file), pattern.strip())))
                new = [one for one in map(os.path.realpath, matches) if one not in files]
                files += new[: FILES_MAX - len(files)]
    return ""


def _lines(path: str) -> list[str]:
    if not os.path.isfile(path):
        return []
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read(FILE_SIZE_MAX).replace("\0", "").splitlines()
    except OSError:
        return []
