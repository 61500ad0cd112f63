"""Build the command line of a guard process, using a bare interpreter that is small and starts quickly."""

from __future__ import annotations

import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Final

START: Final = "import sys; sys.path[:0] = {path!r}; from aisexec_guard.{module} import main; main()"

LIBRARY: Final = "jeepney"
"""The optional library that the guard imports on demand for D-Bus."""


def launch(module: str, *arguments: object) -> list[str]:
    """Return the command that runs `main()` of a module of this package."""
    path = [str(Path(__file__).parents[1])]
    library = find_spec(LIBRARY)
    if library is not None and library.origin is not None:
        path.append(str(Path(library.origin).parents[1]))
    start = START.format(path=path, module=module)
    return [sys.executable, "-I", "-S", "-c", start, *map(str, arguments)]
