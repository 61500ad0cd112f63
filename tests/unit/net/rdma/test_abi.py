"""The ctypes declarations agree with the installed headers and libraries of rdma-core."""

from __future__ import annotations

import ctypes
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec.net.rdma import abi

pytestmark = pytest.mark.skipif(
    not Path("/usr/include/rdma/rdma_cma.h").exists(), reason="needs packages: libibverbs-dev librdmacm-dev"
)

STRUCTURES = [
    each for each in vars(abi).values() if isinstance(each, type) and ctypes.Structure in each.__bases__
]
ALLOCATED_BY_LIBRARY = {
    abi.Device, abi.ContextOps, abi.Context, abi.CompChannel, abi.Mr, abi.Qp, abi.EventChannel, abi.CmId,
}  # fmt: skip
IN_UNIONS = {
    (abi.SendWr, "ah"): "wr.ud.ah",
    (abi.SendWr, "remote_qpn"): "wr.ud.remote_qpn",
    (abi.SendWr, "remote_qkey"): "wr.ud.remote_qkey",
    (abi.CmEvent, "ud"): "param.ud",
}


def claims() -> Iterator[str]:
    """Yield what the declarations assume, as C expressions."""
    for structure in STRUCTURES:
        name = re.match(r"struct \w+", structure.__doc__)[0]
        relation = ">=" if structure in ALLOCATED_BY_LIBRARY else "<=" if structure is abi.PortAttr else "=="
        yield f"sizeof({name}) {relation} {ctypes.sizeof(structure)}"
        for field, kind in structure._fields_:
            if not field.startswith("_"):
                member = IN_UNIONS.get((structure, field), field)
                yield f"offsetof({name}, {member}) == {getattr(structure, field).offset}"
                if kind not in ALLOCATED_BY_LIBRARY:
                    yield f"sizeof((({name} *)0)->{member}) == {ctypes.sizeof(kind)}"
    for name, value in vars(abi).items():
        if name.startswith(("IBV_", "RDMA_")):
            yield f"{name} == {value}"
    yield f"sizeof(struct ibv_grh) == {abi.GRH_SIZE}"


def calls() -> Iterator[str]:
    """Yield a call of each function with the declared types, which the compiler checks."""
    for functions in abi.FUNCTIONS.values():
        for name, (result, *arguments) in functions.items():
            values = ", ".join("pointer" if each is ctypes.c_void_p else "number" for each in arguments)
            target = "" if result is None else "number = " if result is ctypes.c_int else "result = "
            yield f"{target}({name})({values});"


def test_declarations_match_the_headers() -> None:
    assert len(STRUCTURES) > 15
    program = [
        "#include <stddef.h>",
        "#include <rdma/rdma_cma.h>",
        *(f'_Static_assert({claim}, "{claim}");' for claim in claims()),
        "void *pointer; const void *result; int number;",
        "void call(void) {",
        *calls(),
        "}",
    ]
    command = ["gcc", "-fsyntax-only", "-Werror", "-x", "c", "-"]
    done = subprocess.run(command, input="\n".join(program), capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("name", abi.FUNCTIONS)
def test_libraries_have_all_functions(name: str) -> None:
    assert all(getattr(abi.library(name), function).argtypes is not None for function in abi.FUNCTIONS[name])
