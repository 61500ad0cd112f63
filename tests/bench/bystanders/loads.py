"""The heavy programs. Each runs on node 1, and yields the name of each phase when it has done that phase.

`share` is the fraction of the largest size that docs/reference/limits.md permits.
"""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import libais
from aisexec.journal.limits import SEGMENT_BYTES_MAX
from aisexec_ipc import kv as wire
from aisexec_ipc.client import connect
from aisexec_ipc.kv_codec import PART, pack_call
from libais import ckpt, cpg, evt, kv, lck, msg
from tests.bench.systems import ETCD_PORT, LOOPBACK
from tests.gateway.clients import GrpcClient, encode, watch_burst
from tests.gateway.random_calls import b64
from tests.harness import full_store
from tests.harness.full_store import TIMEOUT, served
from tests.harness.wait import wait_until

NODE_RETURNS = "a node returns"
"""The caller does this phase: it restarts node 3, and waits until that has caught up."""
NODE_IS_CUT_OFF = "a node is cut off"
PARTITIONS_MERGE = "the partitions merge"
"""The caller cuts node 3 off, and later lets it return and catch up."""
DISK_FILLS = "a disk fills up"
"""The caller leaves no room on node 3's disk."""
DISK_HAS_ROOM = "the disk has room again"
"""The caller makes room there, and waits until node 3 has written its journal."""
FULL_SECONDS = 10
GATEWAY = f"http://{LOOPBACK}:{ETCD_PORT}"
MB = 1_000_000
BATCH = 1000


def batches(count, size=BATCH):
    return (range(first, min(first + size, int(count))) for first in range(0, int(count), size))


def call_all(requests):
    async def call():
        async with libais.aconnect() as cluster:
            for some in batches(len(requests), 100):
                await asyncio.gather(*(cluster.kv.acall(requests[place], TIMEOUT) for place in some))

    asyncio.run(call())


def store(share):
    everything = full_store.PREFIX, wire.prefix_end(full_store.PREFIX)
    with kv.Handle(retry_for=TIMEOUT) as handle, closing(GrpcClient(GATEWAY)) as client:
        full_store.fill(handle, int(share * full_store.FULL))
        yield "fill"
        served(handle, wire.Range(*everything))
        yield "read everything"
        stream = client.open("kv/range")
        request = {"key": b64(everything[0]), "range_end": b64(everything[1])}
        client.write(stream, encode("kv/range", request), is_last=True)
        while stream not in client._trailers:
            client.receive()
            client._data.clear()
        yield "read everything through the gateway"
        yield NODE_RETURNS
        served(handle, wire.Delete(*everything))
        yield "delete"


def leases(share):
    ids = range(1, int(share * 48_000) + 1)

    def with_keys(leases):
        puts = (wire.Put(b"leased/%d/%d" % (one, key), b"", one) for one in leases for key in range(6))
        return wire.Txn((), tuple(puts))

    with kv.Handle(retry_for=TIMEOUT) as handle:
        call_all([wire.Grant(3600, one) for one in ids])
        call_all([with_keys(ids[some.start : some.stop]) for some in batches(len(ids), 20)])
        yield "fill"
        handle.delete("leased/", prefix=True, timeout=TIMEOUT)
        yield "delete"
        call_all([wire.Revoke(one) for one in ids])
        call_all([wire.Grant(5, one) for one in ids])
        wait_until(lambda: len(served(handle, wire.ListLeases()).leases) < 10, TIMEOUT, "they expire", 1.0)
        yield "expire"


def watches(share):
    """The watcher does not decode its events, so that it reads as fast as a C program."""
    count = int(share * 9900)

    def ask(numbers, request):
        for number in numbers:
            connection.send(pack_call(number, request))
        last = numbers[-1].to_bytes(8, "little")
        while True:
            while (event := connection.take_event()) is not None:
                if event[PART.size : PART.size + len(last)] == last:
                    return
            connection.acknowledge()
            connection.wait_event(1.0)

    with closing(connect(wire.SERVICE_NAME, timeout=TIMEOUT)) as connection, ThreadPoolExecutor() as pool:
        for some in batches(count, 100):
            ask(some, wire.Watch(b"watched/", b"watched0"))
        pool.submit(call_all, [wire.Put(b"watched/%d" % number) for number in range(1000)]).result()
        ask([2**62], wire.Status())
        yield "fan out"
    yield "end the client"


def gateway(share):
    watch_burst(GATEWAY, watches=int(share * 2000), puts=300)
    yield "fan out"
    with ExitStack() as stack:
        writers = [stack.enter_context(closing(GrpcClient(GATEWAY))) for _ in range(max(1, int(share * 9)))]
        put = encode("kv/put", {"key": b64(b"burst"), "value": b64(bytes(256))})
        for writer in writers:
            for _ in range(999):
                stream = writer.open("kv/put")
                if writer.h2.local_flow_control_window(stream) < len(put):
                    writer.receive()
                writer.h2.send_data(stream, put, end_stream=True)
        for writer in writers:
            writer.flush()
        for writer in writers:
            while len(writer._trailers) < 999:
                writer.receive()
    yield "burst of puts"


def _filled_queue(handle, jobs, delay=0):
    queue = handle.work_queue("long", timeout=TIMEOUT, prefetch=BATCH)
    for some in batches(jobs):
        queue.put_many([bytes(20)] * len(some), delay=delay, timeout=TIMEOUT)
    return queue


def queue(share):
    with msg.Handle(retry_for=TIMEOUT) as handle, _filled_queue(handle, share * 1_990_000) as jobs:
        yield "fill"
        for _ in batches(share * 50_000):
            jobs.ack_many([jobs.get(TIMEOUT) for _ in range(BATCH)], timeout=TIMEOUT)
        yield "read"
        handle.purge("long")
        yield "purge"


def delayed_jobs(share):
    with msg.Handle(retry_for=TIMEOUT) as handle:
        _filled_queue(handle, share * 1_990_000, delay=3600).close()
        yield "fill"
        yield NODE_RETURNS
        handle.unlink("long")
        yield "remove"


def empty_cluster(share):
    """The other loads' returns and merges are compared with these."""
    yield NODE_RETURNS
    yield NODE_IS_CUT_OFF
    yield PARTITIONS_MERGE


def merge(share):
    """Durable jobs pile up while a node is cut off, and another queue holds one message in memory."""
    with msg.Handle(retry_for=TIMEOUT) as handle, handle.open("in memory", create=True):
        handle.send("in memory", b"message")
        handle.work_queue("long", timeout=TIMEOUT).close()
        yield NODE_IS_CUT_OFF
        _filled_queue(handle, share * 1_990_000).close()
        yield "fill"
        yield PARTITIONS_MERGE


def full_disk(share):
    with msg.Handle(retry_for=TIMEOUT) as handle, kv.Handle(retry_for=TIMEOUT) as store:
        _filled_queue(handle, share * 1_900_000).close()
        yield "fill"
        yield DISK_FILLS
        for _ in range(4 * SEGMENT_BYTES_MAX // MB):  # the journal fails only when it needs a new file
            store.put("filler", bytes(MB // 2), timeout=TIMEOUT)
        yield "the journal reaches its end"
        time.sleep(FULL_SECONDS)
        yield "one disk is full"
        yield DISK_HAS_ROOM


def sections(share):
    count = int(share * 260_000)
    parts = [(b"%d" % number, 0, None) for number in range(count)]
    with ckpt.Handle(retry_for=TIMEOUT) as handle:
        mapping = handle.mapping("many", ckpt.Attributes(count, 1000, retention_duration=None), durable=True)
        for some in batches(count):
            mapping.update({str(number): bytes(100) for number in some})
        yield "fill"
        for size in 1000, 2000, count:
            for some in batches(count, size):
                mapping.checkpoint.read_parts(parts[some.start : some.stop])
            yield f"read in calls of {'all' if size == count else size}"
        yield NODE_RETURNS
        handle.unlink("many")
    yield "delete"


def long_values(share):
    attributes = ckpt.Attributes(1000, 100 * MB, checkpoint_size=500 * MB, retention_duration=None)

    def overwrite(name, size):
        with ckpt.Handle(retry_for=TIMEOUT) as own:
            for _ in range(3):
                own.mapping("long", attributes, durable=True)[name] = bytes(int(share * size))

    with ckpt.Handle(retry_for=TIMEOUT) as handle, ThreadPoolExecutor() as pool:
        mapping = handle.mapping("long", attributes, durable=True)
        for number in range(int(share * 200)):
            mapping[str(number)] = bytes(MB)
        yield "fill"
        overwrite("a", 40 * MB)
        yield "overwrite 40 MB"
        list(pool.map(overwrite, "ab", [20 * MB] * 2))
        yield "two overwrite 20 MB"
        overwrite("a", 100 * MB)
        yield "overwrite 100 MB"
        handle.unlink("long")
    yield "delete"


def events(share):
    with ExitStack() as stack:
        channel = stack.enter_context(evt.Handle(retry_for=TIMEOUT)).open("news")
        for _ in range(int(share * 16_000)):
            channel.publish(bytes(4000), "old", retention_time=20)
        expiry = time.monotonic() + 20
        yield "fill"
        for _ in range(int(share * 200)):
            stack.enter_context(evt.Handle(retry_for=TIMEOUT)).open("news").subscribe()
        yield "subscribe to everything"
        for _ in range(2000):
            channel.publish(bytes(100), "new")
        yield "fan out"
        time.sleep(max(0.0, expiry - time.monotonic()))
        yield "expire"
    yield "end the client"


def locks(share):
    with ExitStack() as stack:
        handles = [stack.enter_context(lck.Handle(retry_for=TIMEOUT)) for _ in range(int(share * 60))]
        held = [
            handle.shared(f"{place % 15}/{number}", TIMEOUT)
            for place, handle in enumerate(handles)
            for number in range(1000)
        ]
        yield "fill"
        assert len(list(handles[0].taken())) >= len(held)
        yield "read everything"
        yield NODE_RETURNS
    yield "end the client"


def group(share):
    with ExitStack() as stack:
        handles = [stack.enter_context(cpg.Handle(retry_for=TIMEOUT)) for _ in range(int(share * 100))]
        for number, handle in enumerate(handles):
            handle.join(f"group {number}")
        for handle in handles:
            for _ in range(200):
                handle.mcast_joined(bytes(10_000))
        yield "multicast without reading"
    yield "end the client"


_ALL = (
    empty_cluster, store, leases, watches, gateway, queue, delayed_jobs, merge, full_disk, sections,
    long_values, events, locks, group,
)  # fmt: skip
LOADS = {load.__name__.replace("_", " "): load for load in _ALL}
