"""Tests the ring buffer against libqb's byte layout, against libqb itself, and against hostile peers."""

from __future__ import annotations

import ctypes
import errno
import os
import random
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType

import pytest

from aisexec_ipc import semaphores
from aisexec_ipc._ring import Ring, RingCorrupt, RingError, RingGone, SharedMap
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.limits import LONG_PAYLOAD, MESSAGE_SIZE, WRITE_PARTS_MAX
from aisexec_ipc.ringset import create_ring

COMMIT, ALLOC, DEAD = 0xA1A1A1A1, 0xA110CED0, 0xD0D0D0D0
WRITE_PT, READ_PT, WORD_SIZE, HDR_PATH, DATA_PATH, REF_COUNT, SEM, USER_DATA = (
    0, 4, 8, 12, 4108, 8204, 8208, 8240,
)  # fmt: skip
ROOT = Path(__file__).parents[3]


@pytest.fixture
def semaphore_id() -> Iterator[int]:
    created = semaphores.create()
    yield created
    semaphores.remove(created)


@pytest.fixture
def base() -> Iterator[str]:
    directory = tempfile.mkdtemp(prefix="aisexec-test-ring-", dir="/dev/shm")
    yield f"{directory}/qb-test-ring"
    shutil.rmtree(directory)


@pytest.fixture(params=[False, True], ids=["posix", "sysv"])
def pair(base: str, request: pytest.FixtureRequest, semaphore_id: int) -> Iterator[tuple[Ring, Ring]]:
    creator = create_ring(base, MESSAGE_SIZE, semaphore_id=semaphore_id if request.param else -1)
    opener = Ring.open(base, MESSAGE_SIZE)
    yield creator, opener
    opener.close()
    creator.close(unlink=True)


def until(condition: Callable[[], bool], seconds: float = 10.0) -> None:
    end = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < end, "condition not reached"
        time.sleep(0.002)


def poke(path: str, offset: int, code: str, value: int) -> None:
    with open(path, "r+b", buffering=0) as file:
        file.seek(offset)
        file.write(struct.pack("<" + code, value))


def peek(path: str, offset: int, code: str) -> int:
    with open(path, "rb") as file:
        file.seek(offset)
        return int(struct.unpack("<" + code, file.read(struct.calcsize(code)))[0])


# ---------------------------------------------------------------- layout


def test_new_files_have_libqbs_layout(base: str) -> None:
    ring = create_ring(base, MESSAGE_SIZE, user_data=2)
    header, data = Path(base + "-header").read_bytes(), Path(base + "-data").read_bytes()
    assert (len(header), len(data)) == (8252, 1052672)
    assert struct.unpack_from("<III", header) == (0, 0, 263168)
    assert header[HDR_PATH:].split(b"\0")[0].decode() == base + "-header"
    assert header[DATA_PATH:].split(b"\0")[0].decode() == base + "-data"
    assert struct.unpack_from("<i", header, REF_COUNT) == (1,)
    # This is glibc's process-shared sem_t with value 0, as dumped from corosync.
    assert header[SEM : SEM + 32] == struct.pack("<QI", 0, 128) + bytes(20)
    assert struct.unpack_from("<i", header, USER_DATA) == (2,)
    assert data == struct.pack("<I", 5) + bytes(len(data) - 4)
    for suffix in ("-header", "-data"):
        assert os.stat(base + suffix).st_mode & 0o777 == 0o600
    ring.close(unlink=True)
    assert os.listdir(os.path.dirname(base)) == []


def test_chunks_have_libqbs_layout(base: str) -> None:
    writer, reader = create_ring(base, 12328), Ring.open(base, 12328)
    assert writer.write(b"abcde")
    words = struct.unpack_from("<6I", Path(base + "-data").read_bytes())
    assert words[:2] == (5, COMMIT)
    assert Path(base + "-data").read_bytes()[8:13] == b"abcde"
    assert peek(base + "-header", WRITE_PT, "I") == 4
    assert peek(base + "-header", SEM, "I") == 1
    assert reader.read() == b"abcde"
    assert struct.unpack_from("<2I", Path(base + "-data").read_bytes()) == (0, DEAD)
    assert peek(base + "-header", READ_PT, "I") == 4
    assert peek(base + "-header", SEM, "I") == 0
    reader.close()
    writer.close()


def test_reference_count_and_flow_level(pair: tuple[Ring, Ring]) -> None:
    creator, opener = pair
    assert creator.ref_count == 2
    creator.flow_level = 2
    assert opener.flow_level == 2
    opener.close()
    assert creator.ref_count == 0
    with pytest.raises(ValueError, match="closed"):
        opener.read()


# ---------------------------------------------------------------- behaviour


def test_parts_are_joined(pair: tuple[Ring, Ring]) -> None:
    writer, reader = pair
    assert writer.write([b"one", bytearray(b"two"), memoryview(b"xthreex")[1:6]])
    assert writer.write(memoryview(b"alone"))
    assert writer.write([b"x"] * WRITE_PARTS_MAX)
    assert [reader.read() for _ in range(4)] == [b"onetwothree", b"alone", b"x" * WRITE_PARTS_MAX, None]
    with pytest.raises(ValueError, match="parts"):
        writer.write([b"x"] * (WRITE_PARTS_MAX + 1))
    with pytest.raises(TypeError):
        writer.write((b"x", 3))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("ident", "announced", "is_split"),
    [
        (7, 3 * LONG_PAYLOAD, True),
        (8, 3 * LONG_PAYLOAD, False),
        (7, LONG_PAYLOAD, False),  # the header would be long
        (7, 3 * LONG_PAYLOAD + 8, False),
        (7, 2**32 - 1, False),
        (7, 0, False),
    ],
)
def test_long_payload_is_read_apart_from_its_header(
    pair: tuple[Ring, Ring], ident: int, announced: int, is_split: bool
) -> None:
    writer, reader = pair
    reader.payload_size_offsets = {7: 4}
    head, data = struct.pack("<iI", ident, announced), random.randbytes(3 * LONG_PAYLOAD)
    for _ in range(15):  # the chunks wrap around
        assert writer.write((head, data))
        message = reader.read()
        assert message == (head if is_split else head + data)
        assert payload(message, len(head), len(data)) == data
        with pytest.raises(BadMessageError):
            payload(message, len(head), len(data) + 1)
    assert reader.read() is None


def test_truncation_under_a_long_payload_is_an_error(pair: tuple[Ring, Ring], base: str) -> None:
    writer, reader = pair
    reader.payload_size_offsets = {7: 4}
    assert writer.write((struct.pack("<iI", 7, LONG_PAYLOAD), bytes(LONG_PAYLOAD)))
    os.truncate(base + "-data", 8192)
    with pytest.raises(RingGone):
        reader.read()


def test_longest_message_fits_and_longer_is_refused(pair: tuple[Ring, Ring]) -> None:
    writer, reader = pair
    longest = random.Random(1).randbytes(MESSAGE_SIZE)
    assert writer.write(longest)
    assert not writer.write(longest)
    assert reader.read() == longest
    assert writer.write(longest), "crosses the end of the file"
    assert reader.read() == longest
    with pytest.raises(RingError) as caught:
        writer.write((longest, b"x"))
    assert caught.value.errno == errno.EMSGSIZE


def test_random_writes_and_reads_behave_as_a_fifo(pair: tuple[Ring, Ring]) -> None:
    writer, reader = pair
    rng = random.Random(7)
    oracle: deque[bytes] = deque()
    for _ in range(6000):
        if rng.random() < 0.55:
            message = rng.randbytes(rng.choice([0, 1, 3, 4, 24, 184, 5000, 70000]))
            room = writer.free_bytes()
            assert writer.write(message) == (room >= len(message) + 12)
            if room >= len(message) + 12:
                oracle.append(message)
        else:
            assert reader.read() == (oracle.popleft() if oracle else None)
        assert reader.pending() == len(oracle)
    rest = reader.read_many(len(oracle) + 1)
    assert rest == list(oracle)


def test_read_many_stops_at_its_limit(pair: tuple[Ring, Ring]) -> None:
    writer, reader = pair
    for number in range(5):
        writer.write(bytes([number]))
    assert reader.read_many(2) == [b"\0", b"\1"]
    assert reader.read_many(9) == [b"\2", b"\3", b"\4"]
    assert reader.read_many(9) == []


def test_read_returns_none_after_its_timeout(pair: tuple[Ring, Ring]) -> None:
    started = time.monotonic()
    assert pair[1].read(80) is None
    assert 0.07 < time.monotonic() - started < 5.0


def test_blocked_reader_prevents_close_and_is_woken_by_a_write(pair: tuple[Ring, Ring]) -> None:
    writer, reader = pair
    found: list[bytes | None] = []
    thread = threading.Thread(target=lambda: found.append(reader.read(-1)))
    thread.start()

    def is_busy() -> bool:
        try:
            reader.close()
        except RingError as error:
            return error.errno == errno.EBUSY
        raise AssertionError("closed under a waiting thread")

    # close() would succeed before the thread blocks, so wait until it sleeps.
    until(lambda: "S" in Path(f"/proc/self/task/{thread.native_id}/stat").read_text().rsplit(")", 1)[1])
    assert is_busy()
    writer.write(b"wake")
    thread.join(10)
    assert found == [b"wake"]


def test_signal_handler_can_interrupt_a_blocking_read(pair: tuple[Ring, Ring]) -> None:
    class Alarm(Exception):
        pass

    def read() -> None:
        pair[1].read(-1)

    def handler(number: int, frame: FrameType | None) -> None:
        if frame is not None and frame.f_code is read.__code__:
            raise Alarm

    previous = signal.signal(signal.SIGALRM, handler)
    signal.setitimer(signal.ITIMER_REAL, 0.05, 0.05)  # the first signal may come before the read blocks
    try:
        with pytest.raises(Alarm):
            read()
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)
    assert pair[0].write(b"still works")
    assert pair[1].read() == b"still works"


@pytest.mark.parametrize("sysv", [False, True])
def test_messages_cross_processes_in_order(base: str, sysv: bool, semaphore_id: int) -> None:
    ring = create_ring(base, 12328, semaphore_id=semaphore_id if sysv else -1)
    code = """
import sys
from aisexec_ipc._ring import Ring
ring = Ring.open(sys.argv[1], 12328)
expected = 0
while (message := ring.read(-1)) != b"end":
    assert int(message) == expected, (message, expected)
    expected += 1
print(expected)
"""
    child = subprocess.Popen([sys.executable, "-c", code, base], cwd=ROOT, stdout=subprocess.PIPE, text=True)
    for number in range(20000):
        message = str(number).encode()
        while not ring.write(message):
            time.sleep(0.0005)
    until(lambda: ring.write(b"end"))
    assert child.communicate(timeout=30)[0] == "20000\n"
    assert child.returncode == 0
    ring.close(unlink=True)


# ---------------------------------------------------------------- libqb as the partner


def libqb() -> ctypes.CDLL:
    try:
        library = ctypes.CDLL("libqb.so.100")
    except OSError:
        pytest.skip("libqb.so.100 is not installed")
    library.qb_rb_open.restype = ctypes.c_void_p
    library.qb_rb_open.argtypes = [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint32, ctypes.c_size_t]
    library.qb_rb_close.argtypes = [ctypes.c_void_p]
    for name in ("qb_rb_chunk_write", "qb_rb_chunk_read", "qb_rb_space_free"):
        getattr(library, name).restype = ctypes.c_ssize_t
    library.qb_rb_chunk_write.argtypes = [ctypes.c_void_p, ctypes.c_char_p, ctypes.c_size_t]
    library.qb_rb_space_free.argtypes = [ctypes.c_void_p]
    library.qb_rb_chunk_read.argtypes = [ctypes.c_void_p, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_int32]
    return library


CREATE, SHARED_PROCESS = 1, 8


def test_libqb_reads_and_writes_our_ring(base: str) -> None:
    library = libqb()
    ours = create_ring(base, MESSAGE_SIZE)
    theirs = library.qb_rb_open(base.encode(), MESSAGE_SIZE, SHARED_PROCESS, 4)
    assert theirs
    assert ours.ref_count == 2
    rng = random.Random(3)
    buffer = ctypes.create_string_buffer(MESSAGE_SIZE)
    for _ in range(300):
        message = rng.randbytes(rng.choice([16, 31, 4096, 200000]))
        assert ours.write((message[:7], message[7:]))
        assert library.qb_rb_chunk_read(theirs, buffer, MESSAGE_SIZE, 100) == len(message)
        assert buffer.raw[: len(message)] == message
    while ours.write(bytes(997)):
        assert ours.free_bytes() == library.qb_rb_space_free(theirs)
    library.qb_rb_close(theirs)
    ours.close(unlink=True)


def test_ring_created_by_libqb_can_be_read(base: str) -> None:
    library = libqb()
    theirs = library.qb_rb_open(base.encode(), 20000, SHARED_PROCESS | CREATE, 4)
    assert theirs
    ours = Ring.open(base, 20000)
    assert not ours.sysv
    rng = random.Random(4)
    for _ in range(300):
        message = rng.randbytes(rng.randrange(1, 9000))
        assert library.qb_rb_chunk_write(theirs, message, len(message)) == len(message)
        assert ours.read() == message
    ours.close()
    library.qb_rb_close(theirs)


# ---------------------------------------------------------------- the C half by itself

C_CLIENT = """
#include "ring.h"
#include <errno.h>
#include <stdio.h>
#include <string.h>

int main(int argc, char **argv)
{
    ipc_ring *ring;
    const void *chunk;
    char large[64];
    struct iovec parts[2] = {{"from ", 5}, {"C", 1}};
    ssize_t length;

    if (argc != 2 || ipc_ring_open(&ring, argv[1], 12328) != 0)
        return 1;
    printf("%zd ", length = ipc_ring_peek(ring, &chunk, 0));
    printf("%d ", ipc_ring_take(ring, large, (size_t)length));
    printf("%.*s ", (int)length, large);
    length = ipc_ring_peek(ring, &chunk, -1);
    printf("%.*s ", (int)length, (const char *)chunk);
    printf("%d ", ipc_ring_unpeek(ring));
    printf("%d ", ipc_ring_reclaim(ring) == -EINVAL);
    printf("%zd ", ipc_ring_peek(ring, &chunk, 10));
    printf("%d ", ipc_ring_reclaim(ring));
    printf("%d ", ipc_ring_peek(ring, &chunk, 1) == -ETIMEDOUT);
    printf("%d\\n", ipc_ring_writev(ring, parts, 2));
    ipc_ring_close(ring, 0);
    return 0;
}
"""


@pytest.mark.skipif(shutil.which("cc") is None, reason="needs a C compiler (cc)")
def test_c_client_exchanges_chunks_with_python(base: str, tmp_path: Path) -> None:
    (tmp_path / "client.c").write_text(C_CLIENT)
    core = [str(ROOT / "ipc" / name) for name in ("guard.c", "semaphore.c", "ring.c", "ring_files.c")]
    sources = [str(tmp_path / "client.c"), *core]
    flags = ["-std=gnu11", "-Wall", "-Wextra", "-Werror", "-O2", "-pthread", f"-I{ROOT / 'ipc'}"]
    subprocess.run(["cc", *flags, "-o", str(tmp_path / "client"), *sources], check=True)
    ring = create_ring(base, 12328)
    ring.write(b"hello")
    ring.write(b"in place")
    done = subprocess.run(
        [str(tmp_path / "client"), base], capture_output=True, text=True, timeout=30, check=True
    )
    assert done.stdout == "5 0 hello in place 0 1 8 0 1 0\n"
    assert ring.ref_count == 0
    reader = Ring.open(base, 12328)
    assert reader.read() == b"from C"
    reader.close()
    ring.close(unlink=True)


# ---------------------------------------------------------------- hostile peers


@pytest.mark.parametrize(
    ("file", "offset", "value"),
    [("-data", 4, 0), ("-data", 4, ALLOC), ("-data", 0, MESSAGE_SIZE + 1), ("-data", 0, 0xFFFFFFFF)],
    ids=["no magic", "not committed", "too long", "minus one"],
)
def test_reader_reports_a_bad_chunk(
    pair: tuple[Ring, Ring], base: str, file: str, offset: int, value: int
) -> None:
    writer, reader = pair
    writer.write(b"x" * 40)
    poke(base + file, offset, "I", value)
    with pytest.raises(RingCorrupt):
        reader.read()
    with pytest.raises(RingCorrupt):
        reader.read_many(5)


def test_writer_reports_a_bad_read_pointer(pair: tuple[Ring, Ring], base: str) -> None:
    poke(base + "-header", READ_PT, "I", 263168)
    with pytest.raises(RingCorrupt):
        pair[0].write(b"x")
    with pytest.raises(RingCorrupt):
        pair[0].free_bytes()


def test_corrupt_shared_pointers_do_not_affect_their_owner(pair: tuple[Ring, Ring], base: str) -> None:
    writer, reader = pair
    writer.write(b"one")
    poke(base + "-header", WRITE_PT, "I", 0xFFFFFFF0)
    poke(base + "-header", WORD_SIZE, "I", 0xFFFFFFF0)
    writer.write(b"two")
    assert reader.read_many(9) == [b"one", b"two"]


@pytest.mark.parametrize("value", [0x7FFFFFFF, 0x80000000, 0xFFFFFFFF])
def test_out_of_range_semaphore_is_reported_as_corrupt(base: str, value: int) -> None:
    ring = create_ring(base, 12328)
    ring.write(b"x")
    poke(base + "-header", SEM, "I", value)
    with pytest.raises(RingCorrupt):
        ring.write(b"y")
    ring.close()


def test_corrupt_semaphore_flags_do_not_abort(base: str) -> None:
    # glibc's sem_post() aborts the process on futex flags that the kernel does not know
    ring = create_ring(base, 12328)
    poke(base + "-header", SEM + 4, "I", 7)
    poke(base + "-header", SEM + 8, "I", 0x7654)
    assert ring.write(b"x")
    assert ring.read() == b"x"
    ring.close()


@pytest.mark.parametrize("suffix", ["-header", "-data"])
def test_truncated_file_is_an_error_not_a_crash(pair: tuple[Ring, Ring], base: str, suffix: str) -> None:
    writer, reader = pair
    writer.write(b"x" * 5000)
    os.truncate(base + suffix, 0)
    with pytest.raises(RingGone):
        writer.write(b"y" * 5000)
    if suffix == "-header" or not writer.sysv:
        with pytest.raises(RingGone):
            reader.read()
    if suffix == "-header":
        with pytest.raises(RingGone):
            _ = writer.ref_count
        with pytest.raises(RingGone):
            writer.flow_level = 1
    writer.close()
    reader.close()


def test_removed_semaphore_is_reported_to_the_reader(base: str, semaphore_id: int) -> None:
    ring = create_ring(base, 12328, semaphore_id=semaphore_id)
    reader = Ring.open(base, 12328)
    ring.close()
    semaphores.remove(semaphore_id)
    with pytest.raises(RingGone):
        reader.read(1000)
    reader.close()


FOREIGN_FAULT = """
import mmap, os, sys, tempfile
if sys.argv[2] == "before":
    import faulthandler; faulthandler.enable()
from aisexec_ipc._ring import Ring
from aisexec_ipc.ringset import create_ring
ring = create_ring(sys.argv[1], 12328)
if sys.argv[2] == "after":
    import faulthandler; faulthandler.enable()
    Ring.open(sys.argv[1], 12328).close()
os.truncate(sys.argv[1] + "-data", 0)
try:
    ring.write(b"x" * 5000)
except OSError as error:
    print("caught", error.errno, flush=True)
file = tempfile.TemporaryFile(dir="/dev/shm")
file.truncate(4096)
map = mmap.mmap(file.fileno(), 4096)
file.truncate(0)
map[0]
"""


@pytest.mark.parametrize("faulthandler", ["none", "before", "after"])
def test_sigbus_outside_a_ring_still_kills_the_process(base: str, faulthandler: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", FOREIGN_FAULT, base, faulthandler],
        cwd=ROOT, capture_output=True, text=True, timeout=30,
    )  # fmt: skip
    assert done.stdout == f"caught {errno.EIDRM}\n"
    assert done.returncode == -signal.SIGBUS
    assert ("Fatal Python error: Bus error" in done.stderr) == (faulthandler != "none")


# ---------------------------------------------------------------- files and errors


@pytest.mark.parametrize("taken", ["-header", "-data"])
def test_create_never_reuses_an_existing_file(base: str, taken: str) -> None:
    Path(base + taken).write_text("precious")
    with pytest.raises(FileExistsError) as caught:
        create_ring(base, 12328)
    assert caught.value.errno == errno.EEXIST
    assert [name.name for name in Path(base).parent.iterdir()] == [os.path.basename(base) + taken]
    assert Path(base + taken).read_text() == "precious"


def test_create_leaves_nothing_when_memory_is_short(base: str) -> None:
    code = """
import resource, sys
from aisexec_ipc.ringset import create_ring
resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))
try:
    create_ring(sys.argv[1], 1 << 20)
except OSError as error:
    print(error.errno)
"""
    done = subprocess.run(
        [sys.executable, "-c", code, base], cwd=ROOT, capture_output=True, text=True, timeout=30
    )
    assert done.stdout == f"{errno.EFBIG}\n", done.stderr
    assert os.listdir(os.path.dirname(base)) == []


@pytest.mark.parametrize("name", ["relative", "/dev/shm/" + "x" * 250, ""])
def test_invalid_names_are_rejected(name: str) -> None:
    for make in (create_ring, Ring.open):
        with pytest.raises(RingError):
            make(name, 12328)


def test_open_refuses_other_sizes_and_short_files(base: str) -> None:
    ring = create_ring(base, 12328)
    with pytest.raises(RingError) as caught:
        Ring.open(base, MESSAGE_SIZE)
    assert caught.value.errno == errno.EINVAL
    os.truncate(base + "-header", 100)
    with pytest.raises(RingError):
        Ring.open(base, 12328)
    ring.close(unlink=True)
    with pytest.raises(RingError) as missing:
        Ring.open(base, 12328)
    assert missing.value.errno == errno.ENOENT


def test_open_follows_the_data_path_in_the_header(base: str) -> None:
    ring = create_ring(base, 12328)
    os.rename(base + "-data", base + "-moved")
    moved = (base + "-moved").encode()
    with open(base + "-header", "r+b") as file:
        file.seek(DATA_PATH)
        file.write(moved + b"\0")
    opener = Ring.open(base, 12328)
    ring.write(b"x")
    assert opener.read() == b"x"
    opener.close()
    ring.close()


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize("sysv", [False, True])
def test_forked_child_leaves_its_parents_ring_alone(base: str, sysv: bool, semaphore_id: int) -> None:
    ring = create_ring(base, 12328, semaphore_id=semaphore_id if sysv else -1)
    opener = Ring.open(base, 12328)
    child = os.fork()
    if child == 0:
        try:
            opener.close()
            ring.close(unlink=True)
        finally:
            os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
    assert ring.ref_count == 2
    assert os.path.exists(base + "-data")
    assert ring.write(b"x")
    assert opener.read() == b"x"
    opener.close()
    ring.close(unlink=True)


def test_system_v_semaphore_at_its_maximum_acts_as_a_full_ring(base: str, semaphore_id: int) -> None:
    ring = create_ring(base, MESSAGE_SIZE, semaphore_id=semaphore_id)
    written = 0
    while ring.write(b""):
        written += 1
    assert written == 32767
    assert ring.read() == b""
    assert ring.write(b"again")
    assert ring.read_many(40000)[-1] == b"again"
    ring.close(unlink=True)


def test_shared_map_bounds_and_truncation(base: str) -> None:
    Path(base).write_bytes(bytes(8192))
    with open(base, "r+b") as file:
        shared = SharedMap(file.fileno(), 8192)
    shared.write(8190, b"ab")
    assert shared.read(8188, 4) == b"\0\0ab"
    for offset, size in ((8191, 2), (9000, 0), (0, 8193)):
        with pytest.raises(ValueError, match="mapping"):
            shared.read(offset, size)
    os.truncate(base, 4096)
    assert shared.read(0, 16) == bytes(16)
    with pytest.raises(RingGone):
        shared.read(4090, 16)
    with pytest.raises(RingGone):
        shared.write(8000, b"x")
    shared.close()
    with pytest.raises(ValueError, match="closed"):
        shared.read(0, 1)
