"""The C and Python checkpoint clients on a real ring: large data, threads, and a daemon that exits."""

from __future__ import annotations

import asyncio
import os
import shlex
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import gevent
import pytest

from aisexec_ipc.waiting import GeventWaiter
from libais import ckpt, errors
from tests.harness.cluster import Cluster
from tests.harness.conformance import Run
from tests.harness.inside import inside
from tests.harness.node import ROOT, TIMEOUT, Node
from tests.harness.programs import compiled
from tests.harness.wait import wait_until

EXAMPLES = ROOT / "libais" / "examples"
SEVERAL = ckpt.Attributes(max_sections=100, max_section_size=4_000_000)


def connect(node: Node) -> ckpt.Handle:
    with inside(node):
        return ckpt.Handle(retry_for=TIMEOUT)


@pytest.fixture
def handles(ring: Cluster) -> Iterator[list[ckpt.Handle]]:
    """Yield one handle on each node."""
    connected = [connect(ring[nodeid]) for nodeid in (1, 2, 3)]
    yield connected
    for handle in connected:
        handle.close()


def seen(mapping: ckpt.Mapping, expected: dict[str, bytes]) -> None:
    """Wait until a mapping has the expected content. Other nodes apply a change slightly later."""
    wait_until(lambda: dict(mapping) == expected, TIMEOUT, lambda: f"{dict(mapping)} is {expected}")


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize("mode", ["data", "threads", "closing"])
def test_c_library(ring: Cluster, mode: str) -> None:
    assert ring[1].run([compiled("ckpt_client"), mode], timeout=60) == "== end\n"


@pytest.mark.tier("ci")
def test_c_program_survives_a_daemon_restart(ring: Cluster, tmp_path: Path) -> None:
    program = Run(ring[3], tmp_path / "output", "ckpt_client", "orphan")
    program.wait_line("^waiting$")
    ring[3].kill()
    ring[3].start()
    program.transcript()


def test_mapping_is_the_same_on_all_nodes(handles: list[ckpt.Handle]) -> None:
    first, second, third = (handle.mapping("dictionary") for handle in handles)
    first["text"] = b"value"
    second[b"\xff"] = b"x" * 2_500_000
    third["gone"] = b""
    del third["gone"]
    expected = {"text": b"value", "\udcff": b"x" * 2_500_000}
    for mapping in (first, second, third):
        seen(mapping, expected)
    assert [key.encode("utf-8", "surrogateescape") for key in first] == [b"text", b"\xff"]
    winners = [mapping.setdefault("winner", name) for mapping, name in ((first, b"1"), (second, b"2"))]
    assert winners == [b"1", b"1"]
    assert third.pop("text") == b"value"
    assert "text" not in third
    handles[0].unlink("dictionary")


def test_vectored_writes_reads_and_section_iteration(handles: list[ckpt.Handle]) -> None:
    with handles[0].open("parts", SEVERAL) as checkpoint:
        for name in "abc":
            checkpoint.section_create(name)
        checkpoint.write_parts([("a", 0, b"123"), ("b", 2, b"4"), ("c", 0, b"x" * 3_000_000)])
        assert checkpoint.read_parts([("a", 1, None), ("b", 0, None), ("c", 2_999_998, 10)]) == [
            b"23",
            b"\0\x004",
            b"xx",
        ]
        with pytest.raises(errors.NotExistError):
            checkpoint.write_parts([("a", 0, b"999"), ("missing", 0, b"")])
        assert checkpoint.read("a") == b"123"
        assert [section.section_id for section in checkpoint.sections()] == [b"a", b"b", b"c"]
        expires = time.time() + 3600
        checkpoint.section_expiration_time_set("b", expires)
        [section] = checkpoint.sections(ckpt.SectionsChosen.LEQ_EXPIRATION_TIME, expires + 1)
        assert section.expiration_time == pytest.approx(expires)
        assert section.last_update == pytest.approx(time.time(), abs=TIMEOUT)


def test_asynchronous_calls_deliver_events(handles: list[ckpt.Handle]) -> None:
    handle = handles[0]
    asynchronous = ckpt.Attributes(creation_flags=ckpt.CreationFlag.WR_ACTIVE_REPLICA)
    handle.open_async(1, "events", asynchronous)
    handle.open_async(2, "missing")
    events = handle.events(timeout=TIMEOUT)
    answers = [next(events), next(events)]
    opened, refused = sorted(answers, key=lambda event: event.invocation)
    assert isinstance(refused, ckpt.Opened)
    assert isinstance(refused.error, errors.NotExistError)
    assert isinstance(opened, ckpt.Opened)
    assert opened.checkpoint is not None
    opened.checkpoint.synchronize_async(3)
    assert next(events) == ckpt.Synchronized(3, None)


def test_threads_share_a_handle(handles: list[ckpt.Handle]) -> None:
    checkpoint = handles[0].open("threads", SEVERAL)
    wrong = []

    def work(number: int) -> None:
        checkpoint.section_create(f"{number}")
        for step in range(20):
            data = f"{number} {step}".encode()
            checkpoint.section_overwrite(f"{number}", data)
            if checkpoint.read(f"{number}") != data:
                wrong.append(data)

    threads = [threading.Thread(target=work, args=(number,)) for number in range(6)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(TIMEOUT)
    assert wrong == []
    assert checkpoint.status_get().number_of_sections == 6


def test_waiting_calls_do_not_block_greenlets_or_asyncio_tasks(
    ring: Cluster, handles: list[ckpt.Handle]
) -> None:
    """The daemon is paused, so the calls have to wait."""
    with inside(ring[1]):
        handle = ckpt.Handle(waiter=GeventWaiter(), retry_for=TIMEOUT)
    checkpoint = handle.open("waiting", ckpt.Attributes())
    other = handles[0].open("waiting")

    async def main() -> bytes:
        reading = asyncio.create_task(other.aread())
        await asyncio.sleep(0.02)
        assert not reading.done()
        ring[1].resume()
        return await asyncio.wait_for(reading, TIMEOUT)

    ring[1].pause()
    greenlet = gevent.spawn(checkpoint.section_overwrite, "", b"data")
    gevent.sleep(0.02)
    assert not greenlet.ready()
    ring[1].resume()
    greenlet.get(timeout=TIMEOUT)
    ring[1].pause()
    assert asyncio.run(main()) == b"data"
    handle.close()


@pytest.mark.tier("ci")
@pytest.mark.parametrize("name", ["testckpt", "ckptbench", "ckptbenchth"])
def test_c_examples(ring: Cluster, name: str, tmp_path: Path) -> None:
    """Each example is compiled with the command in its header comment."""
    source = (EXAMPLES / f"{name}.c").read_text()
    compile_it = source.partition(" *     cc ")[2].partition("\n *     ./")[0].partition("\n */")[0]
    command = "eval cc " + compile_it.replace("\\\n *", "").replace("python3", shlex.quote(sys.executable))
    subprocess.run(
        ["sh", "-ec", command.replace(f" {name}.c", f""" '"$0"'/{name}.c"""), EXAMPLES],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        check=True,
        timeout=60,
    )
    output = ring[2].run([tmp_path / name, "0.01", *(["1", "3"] if name == "ckptbenchth" else [])])
    assert len(output.splitlines()) > 3


@pytest.mark.parametrize("name", ["testckpt", "ckptbench"])
def test_python_examples(ring: Cluster, name: str) -> None:
    program = ["env", f"PYTHONPATH={ROOT}", sys.executable, str(EXAMPLES / f"{name}.py"), "0.01"]
    assert len(ring[3].run(program).splitlines()) > 3
