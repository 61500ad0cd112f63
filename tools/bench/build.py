"""Build the C benchmark clients on first use. They need a C compiler; the CPG client needs libcpg-dev."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from aisexec_tools.bench.figures import BenchError
from libais import linking

SOURCES = Path(__file__).resolve().parent / "client"
AIS_SOURCES = SOURCES.parent / "ais"
FLAGS = ("-std=gnu11", "-O2", "-Wall", "-Wextra")
LIBRARIES = ("-lcpg",)
COMPILERS = ("cc", "gcc", "clang")
TIMEOUT = 120.0
PACKAGES = "apt-get install gcc libc6-dev"
CPG_PACKAGES = f"{PACKAGES} libcpg-dev"


def cache_directory() -> Path:
    """Return this user's cache directory for the compiled clients."""
    base = os.environ.get("XDG_CACHE_HOME")
    return (Path(base) if base else Path.home() / ".cache") / "aisexec"


def c_client(directory: Path | None = None) -> Path:
    """Return the path of the CPG client, compiling it if necessary."""
    return compiled("client", SOURCES, LIBRARIES, CPG_PACKAGES, directory)


def ais_client() -> Path:
    """Return the path of the AIS services client, which links against libais, compiling it if necessary."""
    try:
        return compiled("calls", AIS_SOURCES, [*linking.cflags(), *linking.libs()], PACKAGES)
    except FileNotFoundError as error:
        raise BenchError(str(error)) from None


def compiled(
    name: str, sources: Path, arguments: Sequence[str], packages: str, directory: Path | None = None
) -> Path:
    """Compile a program unless it is cached, and return its path. Raise BenchError on failure.

    `packages` is the install command to suggest on failure. `directory` defaults to `cache_directory()`.
    """
    digest = hashlib.sha256(repr((FLAGS, arguments)).encode())
    for path in sorted(sources.iterdir()):
        if path.suffix in (".c", ".h"):
            digest.update(path.read_bytes())
    directory = directory or cache_directory()
    program = directory / f"bench-{name}-{digest.hexdigest()[:16]}"
    if program.exists():
        return program
    compiler = next(filter(None, map(shutil.which, COMPILERS)), None)
    if compiler is None:
        raise BenchError(f"the benchmark client needs a C compiler; install one as root: {packages}")
    try:
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        with tempfile.TemporaryDirectory(dir=directory) as work:
            built = Path(work) / "client"
            files = map(str, sorted(sources.glob("*.c")))
            command = [compiler, *FLAGS, "-o", str(built), *files, *arguments]
            done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
            if done.returncode:
                output = done.stderr.strip()
                raise BenchError(
                    "cannot compile the benchmark client; install its dependencies as root:"
                    f" {packages}\n{output}"
                )
            built.replace(program)
    except OSError as error:
        raise BenchError(f"cannot compile the benchmark client in {directory}: {error.strerror}") from None
    return program


def client_command(group: str, directory: Path | None = None) -> list[str]:
    """Return the command line of a CPG client that joins `group`."""
    return [str(c_client(directory)), group]
