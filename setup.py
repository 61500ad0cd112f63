"""Builds the compiled parts. setup.cfg describes the rest of the distribution.

Every `_name.pyx` under ipc/ and aisexec/ becomes a module, and libais/src becomes the C library in
libais/lib. CFLAGS from the environment take precedence.

    python setup.py build_libais      # builds only that library, in place

Some packages get a prefix to avoid name clashes: the folder `ipc` is installed as `aisexec_ipc`.
"""

import os
import shutil
import struct
import sys
import sysconfig
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

FOLDERS = ("ipc", "aisexec", "tools")
TOPS = ("aisexec", "guard", "ipc", "libais", "tools")

NAMES = {"guard": "aisexec_guard", "ipc": "aisexec_ipc", "tools": "aisexec_tools"}
"""The package name under which each of these folders is installed."""
EARLIER = {"ipc": "ipc/earlier"}
"""The folders of the compatibility packages that keep old import names working."""

# These are Debian's package names.
COMPILER_PACKAGES = "gcc libc6-dev"
PYTHON_PACKAGES = "python3-dev"

RING = ["ipc/guard.c", "ipc/semaphore.c", "ipc/ring.c", "ipc/ring_files.c"]
C_SOURCES = {"aisexec_ipc._ring": RING}

FLAGS = ["-Wall", "-Wextra", "-Wno-unused-parameter"]  # Cython generates many unused parameters.


SONAME = "libais.so.1"
# Programs link the library by the names of its headers. OpenAIS spelt them with a capital S.
AIS_HEADERS = {path.stem for path in Path("libais/include").glob("sa*.h")} - {"saAis"}
LINK_NAMES = ("ais", "evs", *AIS_HEADERS, *(name.replace("s", "S", 1) for name in AIS_HEADERS))

# Debug information would take a third of the compile time.
optimisation = [] if "-O" in os.environ.get("CFLAGS", "") else ["-O2", "-g0"]


def module_name(path: Path) -> str:
    top, *rest = path.with_suffix("").parts
    return ".".join((NAMES.get(top, top), *rest))


def extension(path: Path) -> Extension:
    name = module_name(path)
    return Extension(
        name,
        [path.as_posix(), *C_SOURCES.get(name, [])],
        depends=sorted(header.as_posix() for header in Path("ipc").glob("*.h")),
        include_dirs=["ipc"],
        extra_compile_args=[*optimisation, *FLAGS],
    )


CLIENT_LIBRARY = Extension(
    "libais.lib.libais",
    [*RING, *sorted(path.as_posix() for path in Path("libais/src").glob("*.c"))],
    depends=[
        "libais/src/libais.map",
        *sorted(path.as_posix() for top in ("ipc", "libais") for path in Path(top).rglob("*.h")),
    ],
    include_dirs=["libais/include", "ipc"],
    extra_compile_args=[*optimisation, "-std=gnu11", "-Wall", "-Wextra"],
    extra_link_args=[
        f"-Wl,-soname,{SONAME}",
        "-Wl,--version-script=libais/src/libais.map",
        "-Wl,-Bsymbolic",
        "-Wl,--no-undefined",
        "-pthread",
    ],
)


# Resource agents call these commands often, so a C program avoids Python's start-up time.
AGENTS_COMMAND = "ocf"
AGENTS_SOURCES = [
    *RING,
    "libais/ocf/command.c",
    *(
        f"libais/src/{name}.c"
        for name in ("call", "connection", "fork", "handles", "handshake", "timed_lock")
    ),
]


def link_packages() -> None:
    """Link the installed package names to their folders, for Cython, mypy and imports from the checkout."""
    for folder in ("guard", "ipc"):
        if not os.path.lexists(NAMES[folder]):
            os.symlink(folder, NAMES[folder])


class BuildExtensions(build_ext):
    def run(self) -> None:
        self.check_needs()
        link_packages()
        CLIENT_LIBRARY.depends += protocol_headers()
        self.translate()
        place = Path("." if self.inplace else self.build_lib, "libais/lib")
        place.mkdir(parents=True, exist_ok=True)
        super().run()
        for name in LINK_NAMES:
            # These are linker scripts, because a wheel cannot hold symbolic links.
            (place / f"lib{name}.so").write_text(f"INPUT({SONAME})\n")
        self.build_command(place)

    def build_command(self, place: Path) -> None:
        """Build the command for resource agents, in the library's directory."""
        objects = self.compiler.compile(
            AGENTS_SOURCES,
            output_dir=os.path.join(self.build_temp, AGENTS_COMMAND),
            include_dirs=["libais/include", "libais/src", "ipc"],
            extra_postargs=CLIENT_LIBRARY.extra_compile_args,
        )
        self.compiler.link_executable(
            objects, AGENTS_COMMAND, output_dir=place.as_posix(), extra_postargs=["-pthread", "-s"]
        )

    def finalize_options(self) -> None:
        super().finalize_options()
        self.parallel = self.parallel or os.cpu_count()

    def translate(self) -> None:
        """Translate the .pyx files to C."""
        from Cython.Build import cythonize

        modules = [each for each in self.extensions if each.name != CLIENT_LIBRARY.name]
        made = {each.name: each for each in cythonize(modules, include_path=["."], nthreads=self.parallel)}
        for each in modules:
            each.sources = made[each.name].sources
            each.depends = made[each.name].depends

    def build_extensions(self) -> None:
        every = self.extensions
        # Build the library first: it shares sources and object paths with aisexec_ipc._ring.
        self.extensions = [each for each in every if each.name == CLIENT_LIBRARY.name]
        super().build_extensions()
        self.extensions = [each for each in every if each.name != CLIENT_LIBRARY.name]
        super().build_extensions()
        self.extensions = every

    def get_ext_filename(self, fullname: str) -> str:
        *folders, name = fullname.split(".")
        if name == "libais":
            return os.path.join(*folders, SONAME)
        return str(super().get_ext_filename(fullname))

    def check_needs(self) -> None:
        """Name the missing packages, before the build fails with a less helpful error."""
        missing = []
        compiler = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()[0]
        if shutil.which(compiler) is None:
            missing.append((f"a C compiler ({compiler})", COMPILER_PACKAGES))
        include = sysconfig.get_path("include")
        if not os.path.exists(os.path.join(include, "Python.h")):
            missing.append((f"Python's headers ({include}/Python.h)", PYTHON_PACKAGES))
        if missing:
            what = " and ".join(thing for thing, _ in missing)
            packages = " ".join(package for _, package in missing)
            raise SystemExit(
                f"error: to build aisexec, {what} is needed."
                f" As root: apt-get install {packages}"
            )


def protocol_headers() -> list[str]:
    """Generate the C library's structures from the daemon's message layouts."""
    here = str(Path(__file__).parent)
    if here not in sys.path:  # pip does not add it.
        sys.path.insert(0, here)
    from libais import protocol_header

    return [path.as_posix() for path in protocol_header.write()]


class BuildLibrary(BuildExtensions):
    """Builds only the C library, in place."""

    def finalize_options(self) -> None:
        super().finalize_options()
        self.inplace = True
        self.extensions = [each for each in self.extensions if each.name == CLIENT_LIBRARY.name]

    def translate(self) -> None:
        pass


def refuse_machine() -> None:
    """Exit unless the machine is 64-bit and little-endian, which all message and ring layouts assume."""
    bits = 8 * struct.calcsize("P")
    if sys.byteorder != "little" or bits != 64:
        raise SystemExit(
            f"error: aisexec needs a 64-bit little-endian machine and Python; this is {bits}-bit,"
            f" {sys.byteorder}-endian: corosync's messages would be read wrongly"
        )


def main() -> None:
    refuse_machine()
    packages = sorted(module_name(path.parent) for top in TOPS for path in Path(top).rglob("__init__.py"))
    modules = sorted(path for folder in FOLDERS for path in Path(folder).rglob("_*.pyx"))
    setup(
        packages=[*packages, *EARLIER],
        package_dir={NAMES.get(top, top): top for top in TOPS} | EARLIER,
        cmdclass={"build_ext": BuildExtensions, "build_libais": BuildLibrary},
        ext_modules=[*(extension(path) for path in modules), CLIENT_LIBRARY],
    )


# From Python 3.14 on, Cython's worker processes import this file.
if __name__ == "__main__":
    main()
