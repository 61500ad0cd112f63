"""Tests a standalone AMF component, and the encoding of CSI attributes."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading

import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import (
    AMF_CSI_NOTICE,
    AmfCsiNotice,
    AmfNotice,
    HaState,
    pack_attributes,
    unpack_attributes,
)
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.sa import pack_name
from libais import amf


def test_standalone_component_is_active_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(amf.NAME_VARIABLE, raising=False)
    with amf.Component() as component:
        roles = [(role.active, role.changed.is_set()) for role in component.roles()]
        component.report_error()
    assert roles == [(True, False)]


WAITING = """
import asyncio
from libais import amf

async def main():
    async with amf.Component() as component:
        async for role in component.aroles():
            asyncio.get_running_loop().call_soon(lambda: print("waiting", flush=True))
            await {wait}

asyncio.run(main())
"""


@pytest.mark.tier("ci")
@pytest.mark.parametrize("wait", ["asyncio.to_thread(role.changed.wait)", "role.await_changed()"])
def test_one_ctrl_c_ends_an_asyncio_program(wait, monkeypatch):
    monkeypatch.delenv(amf.NAME_VARIABLE, raising=False)
    # A test run in the background passes on an ignored SIGINT.
    source = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)" + WAITING
    command = [sys.executable, "-c", source.format(wait=wait)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as program:
        try:
            assert program.stdout.readline() == b"waiting\n"
            program.send_signal(signal.SIGINT)
            assert program.wait(60) == -signal.SIGINT
        finally:
            program.kill()


def test_close_ends_the_standalone_role(monkeypatch):
    monkeypatch.delenv(amf.NAME_VARIABLE, raising=False)
    with amf.Component() as component:
        role = next(component.roles())
    assert role.changed.is_set()


def test_close_waits_for_no_other_thread(monkeypatch):
    """A forked child closes the component, although the thread that held its lock is gone."""
    monkeypatch.delenv(amf.NAME_VARIABLE, raising=False)
    component = amf.Component()
    role = next(component.roles())
    with component._changing:
        threading.Thread(target=component.close).start()
        assert role.changed.wait(10)


@pytest.mark.parametrize("attributes", [(), (("a", "1"),), (("a", ""), ("ä", "two words"))])
def test_attributes_round_trip_and_wrong_count_is_rejected(attributes: tuple[tuple[str, str], ...]) -> None:
    packed, name = pack_attributes(attributes), pack_name(b"x")
    size, state = AMF_CSI_NOTICE.size + len(packed), HaState.ACTIVE
    numbers = (AmfNotice.CSI_SET, size, CsError.OK, 1, state, 0, 0, 0, len(attributes))
    head = AmfCsiNotice(*numbers, name, name, name)
    assert tuple(unpack_attributes(AMF_CSI_NOTICE.pack(head) + packed)) == attributes
    with pytest.raises(BadMessageError):
        tuple(unpack_attributes(AMF_CSI_NOTICE.pack(head._replace(attributes=7)) + packed))
