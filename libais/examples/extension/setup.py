"""Builds the extension module `members`: pip install --no-build-isolation ."""

try:
    import libais
except ModuleNotFoundError as error:
    raise SystemExit(f"{error}: install aisexec, and run pip with --no-build-isolation") from None

from setuptools import Extension, setup

members = Extension(
    "members",
    ["members.c"],
    include_dirs=[libais.get_include()],
    libraries=["ais"],
    library_dirs=[libais.get_library_dir()],
    runtime_library_dirs=[libais.get_library_dir()],  # otherwise the import cannot find libais.so.1
)

if __name__ == "__main__":
    setup(name="libais-example-members", version="1.0", ext_modules=[members])
