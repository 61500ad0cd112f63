"""Lists the imports of the AMF service's source files."""

import ast
from functools import cache
from pathlib import Path

from aisexec.services.failover import amf

ROOT = Path(amf.__file__).parent
PREFIX = f"{amf.__name__}."


@cache
def imported_names(path):
    """Return the dotted name of everything that a source file imports, also for type checking only."""
    names = []
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.ImportFrom):
            assert not node.level, "relative imports would escape this test"
            names += [f"{node.module}.{alias.name}" for alias in node.names]
        elif isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
    return tuple(names)
