"""Locates the C headers and library, and prints the compiler flags for them.

    cc $(python -m libais --cflags) -o program program.c $(python -m libais --libs ckpt)

The headers and library are part of this package, so a program linked this way runs only while the package is
installed.  For programs that you distribute, use the pkg-config files (docs/programming/c.md).
"""

from __future__ import annotations

import argparse
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Final

PACKAGE: Final = Path(__file__).parent

LIBRARIES: Final = MappingProxyType(
    {
        "clm": "SaClm",
        "ckpt": "SaCkpt",
        "evt": "SaEvt",
        "lck": "SaLck",
        "msg": "SaMsg",
        "tmr": "SaTmr",
        "amf": "SaAmf",
        "evs": "evs",
        "cpg": "ais",
    }
)
"""The library name to link for each service.  libais contains all services."""


def get_include() -> str:
    """Return the include directory, which holds saAis.h, saCkpt.h and others, `openais/` and `corosync/`."""
    return str(PACKAGE / "include")


def get_library_dir() -> str:
    """Return the directory of libais.so.  Raises FileNotFoundError if the library has not been built."""
    directory = PACKAGE / "lib"
    if not any(directory.glob("libais.so.*")):
        raise FileNotFoundError(f"no libais.so in {directory}; in a checkout, build it with `make libais`")
    return str(directory)


def cflags() -> list[str]:
    """Return the compiler flags."""
    return [f"-I{get_include()}"]


def libs(services: Sequence[str] = ()) -> list[str]:
    """Return the linker flags, including an rpath to the library's current location.

    Raises ValueError for an unknown service, and FileNotFoundError if the library has not been built.
    """
    unknown = sorted(set(services) - set(LIBRARIES))
    if unknown:
        raise ValueError(f"unknown service {', '.join(unknown)}; choose from {', '.join(LIBRARIES)}")
    directory = get_library_dir()
    names = dict.fromkeys(LIBRARIES[service] for service in services) or ["ais"]
    return [f"-L{directory}", f"-Wl,-rpath,{directory}", *(f"-l{name}" for name in names)]


def main() -> int:
    """Run `python -m libais` and return its exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m libais", description="Print the C compiler and linker flags for libais."
    )
    parser.add_argument("--cflags", action="store_true", help="print the compiler flags")
    parser.add_argument("--libs", action="store_true", help="print the linker flags")
    parser.add_argument("service", nargs="*", help=f"{', '.join(LIBRARIES)} (default: all)")
    arguments = parser.parse_args()
    if not arguments.cflags and not arguments.libs:
        parser.error("give --cflags, --libs or both")
    try:
        words = [
            *(cflags() if arguments.cflags else ()),
            *(libs(arguments.service) if arguments.libs else ()),
        ]
    except (FileNotFoundError, ValueError) as error:
        print(f"libais: {error}", file=sys.stderr)
        return 1
    print(shlex.join(words))
    return 0
