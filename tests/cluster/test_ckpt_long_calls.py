"""Checkpoint calls of several megabytes on real nodes: killed writers, busy writers and older members."""

from __future__ import annotations

import os
import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from libais import ckpt, errors
from tests.conftest import variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.programs import compiled
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

MB = 1_000_000
QUORUM = {"provider": "corosync_votequorum"}

PYTHON_WRITER = """
import itertools, os, sys
import libais
from libais import ckpt

how, name, size = sys.argv[1], sys.argv[2], int(sys.argv[3])
values = (bytes([number % 256]) * size for number in itertools.count(os.getpid()))
if how == "settings":
    with libais.connect(timeout=None) as cluster:
        for value in values:
            cluster.settings(name)["a"] = value
            print("written", flush=True)
with ckpt.Handle(retry_for=60) as handle, handle.open(name) as checkpoint:
    for value in values:
        checkpoint.write_parts([("a", 0, value[: size // 2]), ("a", size // 2, value[size // 2 :])])
        print("written", flush=True)
"""


@pytest.fixture
def cluster(new_cluster):
    made = new_cluster("aaa", Settings(quorum=QUORUM))
    made.start()
    return made


def connect(node):
    with inside(node):
        return ckpt.Handle(retry_for=3 * TIMEOUT)


def is_one_version(data, size):
    return data == data[:1] * size


def writers(name, size):
    """Return the command of each kind of writer."""
    in_c = [[compiled("ckpt_versions"), how, name, size] for how in ("overwrite", "write")]
    return in_c + [[sys.executable, "-c", PYTHON_WRITER, how, name, size] for how in ("settings", "parts")]


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("size", "kills"), [(3 * MB, 4), variant(20 * MB, 50)], ids=["3MB", "20MB"])
def test_durable_section_is_whole_beside_a_writer_and_after_its_kill(cluster, size, kills):
    chance = random.Random(size)
    commands = writers("state", size)
    attributes = ckpt.Attributes(max_sections=2, max_section_size=size, retention_duration=None)
    with connect(cluster[1]) as one, connect(cluster[2]) as two, connect(cluster[3]) as three:
        one.open("state", attributes, durable=True).section_create("a", bytes(size))
        replicas = [handle.open("state") for handle in (one, two, three)]
        seen = set()
        for kill in range(kills):
            writer = cluster[1].popen(commands[kill % len(commands)])
            assert writer.stdout.readline() == "written\n"
            for _ in range(chance.randint(1, 3)):
                assert is_one_version(replicas[1].read("a"), size)
            if kill < len(commands):
                reader = [compiled("ckpt_versions"), "read", "state", size, 2]
                assert cluster[3].run(reader, timeout=6 * TIMEOUT) == "== end\n"
            assert writer.poll() is None
            writer.kill()
            writer.wait()
            for replica in replicas:
                data = replica.read("a")
                assert is_one_version(data, size)
                seen.add(data[0])
        assert len(seen) > 1


def test_threads_of_one_handle_keep_their_values_apart(cluster):
    def assign_and_read(mapping, key):
        for _ in range(3):
            mapping[key] = value = os.urandom(2 * MB + 1)
            assert mapping[key] == value

    with connect(cluster[1]) as handle, ThreadPoolExecutor() as pool:
        mapping = handle.mapping("state")
        for future in [pool.submit(assign_and_read, mapping, key) for key in "abc"]:
            future.result()


def test_many_writes_take_effect_together(cluster):
    keys = [f"section {number}" for number in range(3000)]
    with connect(cluster[1]) as one, connect(cluster[2]) as two, ThreadPoolExecutor() as pool:
        mapping = one.mapping("state")
        mapping.update(dict.fromkeys(keys, b"0"))
        mapping.checkpoint.write_parts([(key, 0, b"0") for key in keys[:100]])  # this fits one request
        with pytest.raises(errors.NotExistError):
            mapping.checkpoint.write_parts([(key, 0, b"!") for key in (*keys, "missing")])
        reader, reads = two.mapping("state").checkpoint, [(key, 0, None) for key in keys]
        assert set(reader.read_parts(reads)) == {b"0"}
        is_done = threading.Event()

        def keep_writing():
            while not is_done.is_set():
                value = os.urandom(1)
                mapping.checkpoint.write_parts([(key, 0, value) for key in keys])

        writing = pool.submit(keep_writing)
        try:
            versions = [set(reader.read_parts(reads)) for _ in range(5)]
        finally:
            is_done.set()
        writing.result()
        assert [len(version) for version in versions] == [1] * 5


def test_writer_continues_through_a_membership_change(cluster):
    with connect(cluster[2]) as handle:
        mapping = handle.mapping("state", durable=True)
        mapping["a"] = bytes(5 * MB)
        running = [cluster[1].popen(command) for command in writers("state", 5 * MB)[::2]]
        for change in (cluster[3].stop, cluster[3].start):
            for writer in running:
                assert writer.stdout.readline() == "written\n"
            change()
            assert is_one_version(mapping["a"], 5 * MB)
        with inside(cluster[3]), libais.connect(timeout=6 * TIMEOUT) as connection:
            assert is_one_version(connection.settings("state")["a"], 5 * MB)
        assert [writer.poll() for writer in running] == [None, None]


@pytest.mark.previous_release
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_long_calls_work_beside_the_previous_release(new_cluster):
    cluster = new_cluster("aa", Settings(quorum=QUORUM, checkout=released()))
    cluster[2].install(None)
    cluster.start()
    with connect(cluster[1]) as on_old, connect(cluster[2]) as on_new:
        old, new = on_old.mapping("state", durable=True), on_new.mapping("state", durable=True)
        for writer, reader, key in ((old, new, "a"), (new, old, "b"), (old, new, "b"), (new, old, "a")):
            writer[key] = value = os.urandom(2 * MB + 1)
            wait_until(lambda: reader.get(key) == value, TIMEOUT, "the value on the other node")  # noqa: B023
    for node in (1, 2):
        assert cluster[node].run([compiled("ckpt_client"), "data"], timeout=60) == "== end\n"
