"""How a process of this package is started: a bare interpreter, which is small and quick."""

from __future__ import annotations

import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Final

START: Final = "import sys; sys.path[:0] = {path!r}; from aisexec_guard.{module} import main; main()"

LIBRARY: Final = "jeepney"
"""What the guard imports when it needs it, and can do without."""


def launch(module: str, *arguments: object) -> list[str]:
    """The command that runs a module's main()."""
    path = [str(Path(__file__).parents[1])]
    library = find_spec(LIBRARY)
    if library is not None and library.origin is not None:
        path.append(str(Path(library.origin).parents[1]))
    start = START.format(path=path, module=module)
    return [sys.executable, "-I", "-S", "-c", start, *map(str, arguments)]
