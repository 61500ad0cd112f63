"""Builds the compiled parts. setup.cfg describes the rest of the distribution.

Every `_name.pyx` under FOLDERS becomes a module, and libais/src becomes the C library in libais/lib. CFLAGS
from the environment take precedence.

    python setup.py build_ext --inplace   # rebuilds what has changed in a checkout
    python setup.py build_libais          # builds only the C library, in place
    python setup.py build_demo            # builds an unoptimised copy for `make demo` in build/demo

Some packages get a prefix to avoid name clashes: the folder `ipc` is installed as `aisexec_ipc`.
"""

import compileall
import copy
import gc
import os
import platform
import shlex
import shutil
import struct
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

FOLDERS = ("guard", "ipc", "aisexec", "tools")
"""The folders that hold compiled modules. The Makefile lists them too."""
TOPS = ("aisexec", "guard", "ipc", "libais", "tools")

NAMES = {"guard": "aisexec_guard", "ipc": "aisexec_ipc", "tools": "aisexec_tools"}
"""The package name under which each of these folders is installed."""

# These are Debian's package names.
COMPILER_PACKAGES = "gcc libc6-dev"
PYTHON_PACKAGES = "python3-dev"

RING = ["ipc/guard.c", "ipc/semaphore.c", "ipc/ring.c", "ipc/ring_files.c"]
C_SOURCES = {"aisexec_ipc._ring": RING}

# Cython generates many unused parameters, and omits the fields that a newer Python has added to its types.
FLAGS = ["-Wall", "-Wextra", "-Wno-unused-parameter", "-Wno-missing-field-initializers"]

# Each module would otherwise get its own copy of Cython's function type, and pickling code for each class.
# A module that needs one of these says so in its first line.
DIRECTIVES = {"binding": False, "auto_pickle": False}

SONAME = "libais.so.1"
# Programs link the library by the names of its headers. OpenAIS spelt them with a capital S.
AIS_HEADERS = {path.stem for path in Path("libais/include").glob("sa*.h")} - {"saAis"}
LINK_NAMES = ("ais", "evs", *AIS_HEADERS, *(name.replace("s", "S", 1) for name in AIS_HEADERS))

# Debug information would take a third of the compile time.
optimisation = [] if "-O" in os.environ.get("CFLAGS", "") else ["-O2", "-g0"]
# setuptools applies LDFLAGS only to shared objects.
program_link_flags = [*shlex.split(os.environ.get("LDFLAGS", "")), "-s"]


def module_name(path: Path) -> str:
    top, *rest = path.with_suffix("").parts
    return ".".join((NAMES.get(top, top), *rest))


SHIM = "guard/kernel/shim"
"""The guard's subreaper, a C program. It is built together with the guard's compiled module."""
WITH_SHIM = "aisexec_guard._linux"


def extension(path: Path) -> Extension:
    name = module_name(path)
    return Extension(
        name,
        [path.as_posix(), *C_SOURCES.get(name, [])],
        depends=sorted(header.as_posix() for header in Path("ipc").glob("*.h")),
        include_dirs=["ipc"],
        extra_compile_args=[*optimisation, *FLAGS],
    )


# Resource agents call these commands often, so a C program avoids Python's start-up time.
AGENTS_COMMAND = "ocf"
AGENTS_MAIN = "libais/ocf/command.c"
AGENTS_SHARED = [
    *RING,
    *(
        f"libais/src/{name}.c"
        for name in ("call", "connection", "fork", "handles", "handshake", "timed_lock")
    ),
]
"""The library's sources that the command needs too."""

CLIENT_LIBRARY = Extension(
    "libais.lib.libais",
    [*RING, *sorted(path.as_posix() for path in Path("libais/src").glob("*.c"))],
    depends=[
        "libais/src/libais.map",
        AGENTS_MAIN,
        *sorted(path.as_posix() for top in ("ipc", "libais") for path in Path(top).rglob("*.h")),
    ],
    include_dirs=["libais/include", "ipc"],
    extra_compile_args=[*optimisation, "-std=gnu11", "-Wall", "-Wextra"],
    extra_link_args=[
        f"-Wl,-soname,{SONAME}",
        "-Wl,--version-script=libais/src/libais.map",
        "-Wl,-Bsymbolic",
        "-Wl,-z,nodelete",  # the SIGBUS handler stays installed after dlclose()
        "-Wl,--no-undefined",
        "-pthread",
    ],
)


def link_packages() -> None:
    """Link the installed package names to their folders, for Cython, mypy and imports from the checkout."""
    for folder in FOLDERS:
        if folder in NAMES and not os.path.lexists(NAMES[folder]):
            os.symlink(folder, NAMES[folder])


def show_progress(done: int, total: int) -> None:
    """Update one line on a terminal. In a log, write a line for every tenth step."""
    text = f"compiling: {done} of {total}"
    if sys.stdout.isatty():
        print(f"\r{text}", end="\n" if done == total else "", flush=True)
    elif done % 10 == 0 or done == total:
        print(text, flush=True)


class BuildExtensions(build_ext):
    def finalize_options(self) -> None:
        if self.inplace or self.editable_mode:
            # pip would build in a new temporary directory, and so compile everything each time.
            self.build_lib = self.build_lib or "build/checkout/lib"
            self.build_temp = self.build_temp or "build/checkout/objects"
        super().finalize_options()
        self.parallel = self.parallel or len(os.sched_getaffinity(0))

    def run(self) -> None:
        self.check_needs()
        link_packages()
        if CLIENT_LIBRARY in self.extensions:
            CLIENT_LIBRARY.depends += protocol_headers()
        self.translate()
        super().run()

    def translate(self) -> None:
        """Translate the .pyx files that have changed to C."""
        from Cython.Build import cythonize

        modules = [each for each in self.extensions if each is not CLIENT_LIBRARY]
        if new := sum(not Path(each.sources[0]).with_suffix(".c").exists() for each in modules):
            print(f"translating {new} Cython modules to C", flush=True)
        gc.set_threshold(100_000)  # Cython keeps its syntax trees, so frequent collections free little.
        made = cythonize(
            modules, include_path=["."], nthreads=self.parallel, quiet=True, compiler_directives=DIRECTIVES
        )
        by_name = {each.name: each for each in made}
        for each in modules:
            each.sources = by_name[each.name].sources
            each.depends = by_name[each.name].depends

    def build_extensions(self) -> None:
        self.check_extensions_list(self.extensions)
        stale = [each for each in self.extensions if self.needs_building(each)]
        # The largest come first, so that all cores finish at about the same time.
        stale.sort(key=lambda each: (each is not CLIENT_LIBRARY, -os.path.getsize(each.sources[0])))
        with ThreadPoolExecutor(self.parallel) as pool:
            jobs = [pool.submit(self.build_one, each) for each in stale]
            try:
                for done, job in enumerate(as_completed(jobs), 1):
                    job.result()
                    show_progress(done, len(jobs))
            finally:
                pool.shutdown(cancel_futures=True)

    def needs_building(self, each: Extension) -> bool:
        """Return true unless the result is newer than its sources and was built with the same flags."""
        result, record = Path(self.get_ext_fullpath(each.name)), self.record_of(each)
        if self.force or not result.exists() or not record.exists() or record.read_text() != self.flags(each):
            return True
        shim = [f"{SHIM}.c"] if each.name == WITH_SHIM else []
        return max(map(os.path.getmtime, [*each.sources, *each.depends, *shim])) > result.stat().st_mtime

    def record_of(self, each: Extension) -> Path:
        return Path(self.build_temp, f"{each.name}.flags")

    def flags(self, each: Extension) -> str:
        tools = (self.compiler.compiler_so, self.compiler.linker_so)
        return repr((*tools, each.extra_compile_args, each.extra_link_args, each.sources))

    def build_one(self, each: Extension) -> None:
        self.record_of(each).unlink(missing_ok=True)
        own = copy.copy(self)
        own.force = True
        # Each gets its own objects, because the library and aisexec_ipc._ring share sources.
        own.build_temp = os.path.join(self.build_temp, each.name)
        own.build_extension(each)
        if each is CLIENT_LIBRARY:
            own.complete_library()
        elif each.name == WITH_SHIM:
            own.build_shim()
        self.record_of(each).write_text(self.flags(each))

    def built_shim(self) -> Path:
        return Path(self.build_lib, *module_name(Path(SHIM)).split("."))

    def build_shim(self) -> None:
        flags = CLIENT_LIBRARY.extra_compile_args
        objects = self.compiler.compile([f"{SHIM}.c"], output_dir=self.build_temp, extra_postargs=flags)
        self.compiler.link_executable(objects, str(self.built_shim()), extra_postargs=program_link_flags)

    def complete_library(self) -> None:
        """Put the library's other names and the command for resource agents beside it."""
        place = Path(self.build_lib, "libais/lib")
        for name in LINK_NAMES:
            # These are linker scripts, because a wheel cannot hold symbolic links.
            (place / f"lib{name}.so").write_text(f"INPUT({SONAME})\n")
        objects = self.compiler.compile(
            [AGENTS_MAIN],
            output_dir=self.build_temp,
            include_dirs=["libais/include", "libais/src", "ipc"],
            extra_postargs=CLIENT_LIBRARY.extra_compile_args,
        )
        objects += self.compiler.object_filenames(AGENTS_SHARED, output_dir=self.build_temp)
        self.compiler.link_executable(
            objects, AGENTS_COMMAND, output_dir=str(place), extra_postargs=["-pthread", *program_link_flags]
        )

    def copy_extensions_to_source(self) -> None:
        self.mkpath("libais/lib")
        super().copy_extensions_to_source()
        for path in Path(self.build_lib, "libais/lib").iterdir():
            self.copy_file(path.as_posix(), "libais/lib")
        if any(each.name == WITH_SHIM for each in self.extensions):
            self.copy_file(self.built_shim().as_posix(), SHIM)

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
        self.inplace = True
        super().finalize_options()
        self.extensions = [CLIENT_LIBRARY]

    def translate(self) -> None:
        pass


class BuildDemo(BuildExtensions):
    """Builds a copy of the packages in build/demo, without the simulator's modules and the C library.

    The modules are not optimised, which takes a third of the time. They stay in that directory, where no
    test, benchmark or package looks for them.
    """

    def finalize_options(self) -> None:
        self.build_lib, self.build_temp = "build/demo", "build/demo-objects"
        super().finalize_options()
        modules = [each for each in self.extensions if each is not CLIENT_LIBRARY]
        self.extensions = [each for each in modules if "sim" not in each.name.split(".")]
        for each in self.extensions:
            each.extra_compile_args += ["-O0", "-g0"]

    def run(self) -> None:
        for path in list(Path(self.build_lib).rglob("*.py")):
            path.unlink()  # Its source may have been moved or deleted.
        self.distribution.get_command_obj("build_py").build_lib = self.build_lib
        self.run_command("build_py")
        # Otherwise each of the three daemons would compile the same bytecode while the demo waits for them.
        compileall.compile_dir(Path(self.build_lib, "aisexec"), quiet=1)
        super().run()


def refuse_machine() -> None:
    """Exit unless the machine is 64-bit, little-endian and has glibc, and its Python has the GIL."""
    bits = 8 * struct.calcsize("P")
    if sys.byteorder != "little" or bits != 64:
        raise SystemExit(
            f"error: aisexec needs a 64-bit little-endian machine and Python; this is {bits}-bit,"
            f" {sys.byteorder}-endian: corosync's messages would be read wrongly"
        )
    if platform.libc_ver()[0] != "glibc":
        raise SystemExit(
            "error: aisexec needs Linux with glibc, and this Python uses another C library. musl, as on"
            " Alpine, cannot load the module for the daemon's shared memory, which has initial-exec"
            " thread-local storage. Use a system or an image with glibc, such as Debian."
        )
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        raise SystemExit(
            "error: aisexec does not support the free-threaded build of Python. That build runs finalizers in"
            " the middle of libais calls without notice, so a program that drops a generator with a lock can"
            " hang. Use the default build of Python."
        )


def main() -> None:
    refuse_machine()
    packages = sorted(module_name(path.parent) for top in TOPS for path in Path(top).rglob("__init__.py"))
    modules = sorted(path for folder in FOLDERS for path in Path(folder).rglob("_*.pyx"))
    setup(
        packages=packages,
        package_dir={NAMES.get(top, top): top for top in TOPS},
        cmdclass={"build_ext": BuildExtensions, "build_libais": BuildLibrary, "build_demo": BuildDemo},
        ext_modules=[*(extension(path) for path in modules), CLIENT_LIBRARY],
    )


# From Python 3.14 on, Cython's worker processes import this file.
if __name__ == "__main__":
    main()
