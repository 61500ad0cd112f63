"""With the defaults, a node without quorum changes nothing, and a merge loses nothing silently."""

from __future__ import annotations

import pytest

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import text
from aisexec.services.base.lease import configured_lease
from aisexec.services.data.ckpt.limits import CKPT_MISSING_SECONDS, CKPT_QUEUE_MAX, CKPT_TOMBSTONES_MAX
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import CKPT_UPLOAD_REQUEST, CkptOpenFlag, CkptRequest, CkptUploadRequest
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.data.ckpt.support import (
    CkptNode,
    Program,
    Ring,
    agree,
    overwrite_request,
)

pytestmark = pytest.mark.tier("test")

LEASE = configured_lease(CkptNode(1).context)
MANY = 2 * CKPT_TOMBSTONES_MAX + 10


class Cluster:
    """Three nodes, each with a program that has the checkpoint `c` open as number 1."""

    def __init__(self, partition: str | None = "wait") -> None:
        self.nodes = [CkptNode(nodeid, 10.0, partition) for nodeid in (1, 2, 3)]
        self.seq = 0
        self.programs: list[Program] = []
        self.all = self.ring(1, 2, 3)
        self.programs = [Program(self.all, node) for node in self.nodes]
        for program in self.programs:
            program.open(b"c")
        self.first, _, self.third = self.programs
        self.first.create(1, b"s", b"old")
        for node in self.nodes:
            node.context.last_rotation_at = 10.0

    def ring(self, *nodeids: int, synchronise: bool = True) -> Ring:
        self.seq += 4
        nodes = [self.nodes[nodeid - 1] for nodeid in nodeids]
        ring = Ring(*nodes, seq=self.seq, quorate=len(nodes) > 1, synchronise=synchronise)
        for program in self.programs:
            if program.node in nodes:
                program.ring = ring
        return ring

    def split(self) -> tuple[Ring, Ring]:
        return self.ring(1, 2), self.ring(3)

    def heal(self) -> Ring:
        ring = self.ring(1, 2, 3)
        ring.run()
        assert agree(self.nodes)
        return ring

    def write(self, data: bytes = b"late") -> None:
        """Begin a write of the third program, and forget its earlier answers."""
        self.third.node.context.answers.clear()
        self.third.send(CkptRequest.OVERWRITE, overwrite_request(1, b"s", data))

    def write_as_the_ring_breaks(self, *reached: int) -> None:
        self.write()
        message = self.nodes[2].context.ordinary.popleft()
        for node in self.nodes:
            node.ckpt.on_configuration(Configuration(True, (node.nodeid,), (), (), RingId(1, self.seq + 2)))
            if node.nodeid in reached:
                node.deliver(3, message)

    @property
    def errors(self) -> list[int]:
        return [RESPONSE_HEADER.unpack(answer).error for answer in self.third.answers()]

    @property
    def data(self) -> bytes:
        return self.nodes[0].content()[b"c"][b"s"]


def test_write_waits_and_takes_effect_if_quorum_returns_within_the_lease() -> None:
    cluster = Cluster()
    _, alone = cluster.split()
    cluster.write()
    alone.pass_time(LEASE - 0.1)
    assert cluster.errors == []
    assert cluster.nodes[2].ckpt.waited_until == cluster.nodes[2].context.now
    cluster.heal()
    assert (cluster.errors, cluster.data) == ([CsError.OK], b"late")


def test_write_is_refused_when_the_lease_expires_and_is_never_sent() -> None:
    cluster = Cluster()
    _, alone = cluster.split()
    cluster.write()
    alone.pass_time(LEASE)
    assert cluster.errors == [CsError.TRY_AGAIN]
    cluster.heal()
    assert (cluster.errors, cluster.data) == ([CsError.TRY_AGAIN], b"old")
    assert cluster.third.overwrite(1, b"s", b"new") == CsError.OK


def test_without_a_lease_only_reads_and_opens_of_local_checkpoints_and_closes_work() -> None:
    cluster = Cluster()
    cluster.split()[1].pass_time(LEASE)
    program = cluster.third
    piece = CKPT_UPLOAD_REQUEST.pack(CkptUploadRequest(CkptRequest.UPLOAD, 0, 100, 0, 1))
    errors = {
        program.overwrite(1, b"s", b"x"),
        program.write(1, (b"s", 0, b"x"))[0],
        program.create(1, b"new")[0],
        program.section(CkptRequest.SECTION_DELETE, 1, b"s"),
        program.section(CkptRequest.EXPIRATION_TIME_SET, 1, b"s"),
        program.error(CkptRequest.UPLOAD, piece, b"x"),
        program.unlink(b"c"),
        program.error(CkptRequest.CHECKPOINT_OPEN, program.open_request(b"new")),
        program.error(CkptRequest.CHECKPOINT_OPEN, program.open_request(b"unknown", CkptOpenFlag.READ)),
    }
    assert errors == {CsError.TRY_AGAIN}
    assert program.value(program.open(b"c"), b"s") == b"old"
    assert program.close(1) == CsError.OK


def test_full_queue_of_requests_is_refused_one_by_one() -> None:
    cluster = Cluster()
    _, alone = cluster.split()
    for _ in range(CKPT_QUEUE_MAX):
        cluster.write()
    alone.pass_time(LEASE)
    assert cluster.errors == [CsError.TRY_AGAIN] * CKPT_QUEUE_MAX


def test_close_does_not_wait_behind_another_program() -> None:
    cluster = Cluster()
    _, alone = cluster.split()
    cluster.write()
    other = Program(alone, cluster.nodes[2])
    assert other.close(other.open(b"c")) == CsError.OK


@pytest.mark.parametrize("is_in_send_queue", [False, True])
def test_waiting_write_ends_with_its_program(is_in_send_queue: bool) -> None:
    cluster = Cluster()
    if not is_in_send_queue:
        cluster.split()
    cluster.write()
    cluster.third.die()
    cluster.heal()
    assert cluster.data == b"old"


def test_write_of_a_paused_daemon_is_not_resent_after_the_lease() -> None:
    """The node never learns that it had no quorum."""
    cluster = Cluster()
    cluster.write()
    cluster.ring(1, 2)
    assert cluster.first.overwrite(1, b"s", b"next holder") == CsError.OK
    cluster.nodes[2].context.pass_time(LEASE + 5)
    cluster.heal()
    assert (cluster.errors, cluster.data) == ([CsError.TRY_AGAIN], b"next holder")


def test_write_that_waits_for_a_transfer_is_not_sent_after_the_lease() -> None:
    cluster = Cluster()
    cluster.split()
    assert cluster.first.overwrite(1, b"s", b"missed") == CsError.OK
    cluster.ring(1, 2, 3)
    cluster.write()
    cluster.ring(1, 2)
    cluster.nodes[2].context.pass_time(LEASE + 5)
    cluster.heal()
    assert (cluster.errors, cluster.data) == ([CsError.TRY_AGAIN], b"missed")


@pytest.mark.parametrize("reached", [(3,), (1, 2, 3)])
@pytest.mark.parametrize("is_overwritten", [False, True])
def test_write_in_flight_is_applied_once_after_a_short_outage(
    reached: tuple[int, ...], is_overwritten: bool
) -> None:
    cluster = Cluster()
    cluster.write_as_the_ring_breaks(*reached)
    cluster.split()[1].pass_time(1)
    if is_overwritten:
        assert cluster.first.overwrite(1, b"s", b"theirs") == CsError.OK
    assert cluster.errors == []
    cluster.heal()
    assert cluster.errors == [CsError.OK]
    assert cluster.data == (b"theirs" if is_overwritten and 1 in reached else b"late")


def test_write_that_only_its_node_has_is_acknowledged_after_the_transfer() -> None:
    cluster = Cluster()
    cluster.write_as_the_ring_breaks(3)
    cluster.split()
    ring = cluster.ring(1, 2, 3)
    assert cluster.errors == []
    ring.run()
    assert cluster.errors == [CsError.OK]


def test_write_in_flight_gets_timeout_when_the_lease_expires_and_is_not_resent() -> None:
    cluster = Cluster()
    cluster.write_as_the_ring_breaks(3)
    cluster.split()[1].pass_time(LEASE)
    assert cluster.errors == [CsError.TIMEOUT]
    assert cluster.first.overwrite(1, b"s", b"next holder") == CsError.OK
    cluster.heal()
    assert (cluster.errors, cluster.data) == ([CsError.TIMEOUT], b"next holder")


def test_write_is_not_acknowledged_after_a_loss_of_quorum_in_the_same_ring() -> None:
    cluster = Cluster()
    cluster.write()
    node = cluster.nodes[2]
    for quorate, errors in ((False, []), (True, [CsError.OK])):
        node.context.quorate = quorate
        node.ckpt.on_quorum_changed()
        cluster.all.run()
        assert cluster.errors == errors


def test_reload_to_go_releases_a_waiting_write() -> None:
    cluster = Cluster()
    _, alone = cluster.split()
    cluster.write()
    cluster.nodes[2].context.map.set("ckpt.partition", text("go"))
    cluster.nodes[2].ckpt.on_reconfigured(ExecutiveOptions(), ExecutiveOptions())
    alone.run()
    assert cluster.errors == [CsError.OK]


@pytest.mark.parametrize("partition", ["go", None])
def test_nothing_waits_with_go_or_without_a_provider(partition: str | None) -> None:
    cluster = Cluster(partition)
    cluster.split()[1].pass_time(LEASE)
    assert cluster.third.overwrite(1, b"s", b"alone") == CsError.OK


# Deletions.


def create_many(program: Program, prefix: bytes = b"k") -> list[bytes]:
    names = [b"%s%d" % (prefix, index) for index in range(MANY)]
    for name in names:
        number = program.open(name)
        program.create(number, b"s", b"data", expiration=int(20e9))
        program.close(number)
    return names


def unlink_all(program: Program, names: list[bytes]) -> None:
    for name in names:
        assert program.unlink(name) == CsError.OK


@pytest.mark.parametrize("creator", [0, 2])
def test_idle_partition_brings_back_no_deleted_checkpoint(creator: int) -> None:
    """Its sections become due to expire, and the others' daemons restart in turn."""
    cluster = Cluster()
    names = create_many(cluster.programs[creator])
    _, alone = cluster.split()
    unlink_all(cluster.first, names)
    alone.pass_time(30)
    for index in (0, 1):
        cluster.nodes[index] = CkptNode(index + 1, 50.0 + index, "wait")
        cluster.ring(1, 2).run()
    cluster.heal()
    assert list(cluster.nodes[2].content()) == [b"c"]


def test_open_checkpoint_stays_unlinked_after_many_deletions() -> None:
    cluster = Cluster()
    cluster.split()
    for program in cluster.programs[:2]:
        program.close(1)
    unlink_all(cluster.first, [b"c", *create_many(cluster.first)])
    cluster.heal()
    assert cluster.first.unlink(b"c") == CsError.NOT_EXIST
    assert cluster.third.value(1, b"s") == b"old"


def test_checkpoint_that_was_created_or_changed_elsewhere_is_not_taken_for_deleted() -> None:
    cluster = Cluster("go")
    cluster.split()
    cluster.third.close(cluster.third.open(b"new"))
    assert cluster.third.overwrite(1, b"s", b"changed") == CsError.OK
    for program in cluster.programs:
        program.close(1)
    unlink_all(cluster.first, [b"c", *create_many(cluster.first)])
    cluster.heal()
    assert cluster.nodes[0].content() == {b"c": {b"s": b"changed"}, b"new": {}}


def test_checkpoint_that_was_lost_in_a_transfer_is_not_taken_for_deleted() -> None:
    cluster = Cluster("go")
    cluster.split()
    number = cluster.third.open(b"big")
    cluster.third.create(number, b"s", b"data")
    cluster.third.close(number)
    cluster.ring(1, 2, 3)
    majority, _ = cluster.split()
    majority.pass_time(CKPT_MISSING_SECONDS + 1)
    assert b"big" not in cluster.nodes[0].content()
    cluster.heal()
    assert cluster.nodes[0].content()[b"big"] == {b"s": b"data"}


def test_checkpoint_of_a_daemon_whose_clock_was_set_back_is_not_taken_for_deleted() -> None:
    cluster = Cluster("go")
    cluster.all.pass_time(100)
    cluster.heal()
    cluster.ring(1, 2)
    node = cluster.nodes[2] = CkptNode(3, 50.0, "go")
    program = Program(cluster.ring(3), node)
    program.close(program.open(b"new"))
    cluster.heal()
    assert b"new" in cluster.nodes[0].content()


# Losses.


def test_program_is_told_if_a_namesake_replaces_its_checkpoint() -> None:
    cluster = Cluster()
    cluster.ring(3)
    cluster.nodes[:2] = CkptNode(1, 20.0, "wait"), CkptNode(2, 20.0, "wait")
    writer = Program(cluster.ring(1, 2), cluster.nodes[0])
    writer.create(writer.open(b"c"), b"s", b"namesake")
    for _ in range(2):
        cluster.heal()
        assert cluster.third.numbered(CkptRequest.STATUS_GET, 1) == CsError.BAD_HANDLE
        assert cluster.third.overwrite(1, b"s", b"x") == CsError.BAD_HANDLE
        assert [one.opens for one in cluster.nodes[0].ckpt.registry.table] == [{1: 1}]
    assert cluster.third.close(1) == CsError.OK
    assert cluster.third.value(cluster.third.open(b"c"), b"s") == b"namesake"
