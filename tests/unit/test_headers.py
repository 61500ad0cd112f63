"""Checks the include paths, library names and declarations that programs for OpenAIS and OpenSAF use."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from libais import linking
from libais.errors import CsError, SaAisError

SERVICES = {"saClm": "saClm", "saCkpt": "saCkpt", "saEvt": "saEvt", "ais_amf": "saAmf"}
"""The library name of each header, which is also the prefix of its functions."""


def compile_c(source: str, *flags: str | Path) -> None:
    command = ["gcc", "-Wall", "-Wextra", "-Werror", *linking.cflags(), "-x", "c", "-", *flags]
    subprocess.run(command, input=source, text=True, check=True)


@pytest.mark.parametrize("header", SERVICES)
@pytest.mark.parametrize("directory", ["corosync", "openais"])
def test_header_links_with_its_library(directory: str, header: str, tmp_path: Path) -> None:
    name = SERVICES[header]
    source = f"#include <{directory}/{header}.h>\nint main(void) {{ return {name}Finalize(0); }}"
    compile_c(source, "-o", tmp_path / "program", f"-L{linking.get_library_dir()}", f"-l{name}")


def test_declarations_for_ported_programs() -> None:
    source = """
        #include <corosync/swab.h>
        #include <saCkpt.h>
        _Static_assert(swab16(0x0102) == 0x0201 && swab32(0x01020304) == 0x04030201, "");
        _Static_assert(swab64(0x0102030405060708) == 0x0807060504030201, "");
        _Static_assert(SA_AIS_ERR_NO_OP == 28 && SA_AIS_ERR_UNAVAILABLE == 31, "");
        SaAisErrorT get(SaCkptCheckpointStatusT *status) { return saCkptCheckpointStatusGet(0, status); }
    """
    compile_c(source, "-fsyntax-only")


def test_error_codes_are_the_same_in_c_and_python() -> None:
    header = (Path(linking.get_include()) / "saAis.h").read_text()
    in_c = {name: int(code) for name, code in re.findall(r"SA_AIS_(?:ERR_)?(\w+) = (\d+)", header)}
    assert in_c == {error.name: error.value for error in SaAisError}
    assert all(CsError(code).name == SaAisError(code).name for code in range(1, 28))
