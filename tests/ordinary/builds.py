"""The builds whose daemon or library the programs can use."""

import functools
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from tests.harness.node import ROOT, python_of
from tests.harness.released import optimised, released
from tests.ordinary.catalogue import PROGRAMS

SOURCES = Path(__file__).with_name("programs")
COMPILE_TIMEOUT = 120

PROBE = """
import sys, libais
for name in sys.argv[1:]:
    owner, attribute = name.split(".")
    if hasattr(getattr(libais, owner), attribute):
        print(name)
"""


class Build(NamedTuple):
    checkout: Path | None = None
    """A built checkout with a `.venv`. None means the one under test."""

    @classmethod
    def named(cls, name, *, optimise=False):
        """Return the build for `current`, `previous`, the directory of a built checkout, or a commit."""
        if name == "current":
            return cls()
        if name == "previous":
            return cls(optimised() if optimise else released())
        return cls(Path(name).resolve() if Path(name).is_dir() else released(name, optimise=optimise))

    @property
    def python(self):
        return str(python_of(self.checkout)) if self.checkout else sys.executable

    def has(self, attribute):
        """Return true if the library has what a program's `needs` names."""
        return not attribute or attribute in _attributes(self.python)

    def executable(self, name, directory, sources=SOURCES):
        """Compile a C program with this library into the directory. Return "" for a Python program."""
        source = sources / f"{name}.c"
        if not source.exists():
            return ""
        program = directory / f"{name}.bin"
        if not program.exists():
            package = (self.checkout or ROOT) / "libais"
            flags = ["-std=gnu11", "-Wall", "-Werror", "-pthread", f"-I{package / 'include'}"]
            libraries = [f"-L{package / 'lib'}", f"-Wl,-rpath,{package / 'lib'}", "-lais"]
            subprocess.run(
                ["gcc", *flags, "-o", program, source, *libraries], check=True, timeout=COMPILE_TIMEOUT
            )
        return str(program)


@functools.cache
def _attributes(python):
    wanted = [program.needs for program in PROGRAMS.values() if program.needs]
    return subprocess.check_output([python, "-P", "-c", PROBE, *wanted], text=True).split()
