"""Runs the checkout's aisexec-pgcheck in a Python that has not installed it.

The recipe runs the check as postgres, who cannot use the tests' Python if that is below root's home.
"""

import runpy
import sys
from pathlib import Path
from types import ModuleType

if __name__ == "__main__":
    tools = Path(__file__).parents[2] / "tools"
    for name in ("tools", "guard"):
        package = sys.modules[f"aisexec_{name}"] = ModuleType(f"aisexec_{name}")
        package.__path__ = [str(tools.with_name(name))]
    runpy.run_path(str(tools / "postgresql/scripts/aisexec-pgcheck"))
