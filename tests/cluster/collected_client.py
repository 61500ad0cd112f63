"""A program whose objects the garbage collector ends at each allocation of a call.  See test_finalizers.py.

Usage: python -m tests.cluster.collected_client MODE STRIDE CALL...
"""

import sys

if __name__ == "__main__" and sys.argv[1] == "gevent":
    from gevent import monkey

    monkey.patch_all()

import asyncio
import contextlib
import contextvars
import faulthandler
import gc
import itertools
import logging
import math
import threading
import time
from unittest import mock

import libais
from aisexec_ipc import deadline
from libais import ckpt, cmap, lck
from libais._common.finalizers import postponed
from libais.limits import ANSWER_MARGIN

PATIENCE = 20.0
NEVER = 2**30
"""A threshold that keeps the collector away from the older generations."""

own_variable = contextvars.ContextVar("own_variable")


class Cycle:
    def __init__(self, content=None):
        self.content = content
        self.itself = self


class Finalizer:
    def __init__(self, action):
        self.action = action

    def __del__(self):
        self.action()


class Collector:
    """Starts a collection at every allocation, and hands the victims to one of them."""

    def __init__(self, victims, point):
        self.victims = victims
        self.left = point
        self.thread = threading.get_ident()
        self.ballast = []

    def __call__(self, phase, _):
        if phase == "stop":
            self.ballast.append([Cycle() for _ in range(4)])  # the next allocation exceeds the threshold
        elif threading.get_ident() == self.thread:
            self.left -= 1
            if self.left == 0:
                Cycle(self.victims.copy())
                self.victims.clear()

    def __enter__(self):
        gc.callbacks.append(self)
        gc.set_threshold(1, NEVER, NEVER)

    def __exit__(self, *_):
        gc.set_threshold(700, 10, 10)
        gc.callbacks.remove(self)


def suspended_in(block):
    def generate():
        with block:
            yield

    generator = generate()
    next(generator)
    return generator


def awaiting_in(block):
    class Pause:
        def __await__(self):
            yield

    async def run():
        async with block:
            await Pause()

    coroutine = run()
    coroutine.send(None)
    return coroutine


def wait_until(is_met, what):
    end = time.monotonic() + PATIENCE
    while not is_met():
        assert time.monotonic() < end, what
        time.sleep(0.001)


class Program:
    def __init__(self, name):
        self.name = name
        self.cluster = libais.connect()
        self.other = libais.connect()
        self.settings = self.cluster.settings(name, durable=False)
        self.settings["key"] = b"value"
        self.queue = self.cluster.queue(name, prefetch=4)
        self.locks = lck.Handle()
        self.checkpoints = ckpt.Handle()
        self.cmap = cmap.Handle()
        self.rounds = itertools.count()

    def abandon(self):
        """Return objects of every kind, and a function that checks that they have ended."""
        cluster, name = self.cluster, self.name
        stamp = b"%d" % next(self.rounds)
        self.queue.put(stamp)
        job = self.queue.get(PATIENCE)
        assert job.data == stamp
        lease = cluster.kv.lease(60)
        cluster.kv.put(f"{name}/leased", b"", lease=lease)
        watch = cluster.kv.watch(f"{name}/watched")
        mapping = self.checkpoints.mapping(f"{name}-mapping")
        track = self.cmap.track_add("totem.token")
        iteration = self.cmap.iteration("totem.")
        held = cluster.lock(f"{name}-del")
        blocks = [
            cluster.lock(f"{name}-lock"),
            cluster.leader(f"{name}-leader", b"value"),
            self.locks.exclusive(f"{name}-handle"),
            libais.timeout(PATIENCE),
            job.keep(),
            lease,
            watch,
            mapping,
            track,
            iteration,
        ]

        def write():
            with libais.timeout(PATIENCE):
                cluster.kv.put(f"{name}/written", stamp)
            self.settings["written"] = stamp
            job.ack()
            with contextlib.suppress(RuntimeError):
                assert held.held
            held.release()

        def read():
            with contextlib.suppress(RuntimeError):
                assert self.settings["key"] == b"value"
            with contextlib.suppress(RuntimeError):
                assert cluster.kv.get(f"{name}/missing") is None
            with contextlib.suppress(RuntimeError), cluster.lock(f"{name}-finalizer"):
                pass

        def check():
            for suffix in "del", "lock", "leader", "handle", "coroutine":
                self.other.lock(f"{name}-{suffix}", PATIENCE).release()
            wait_until(lambda: not postponed.calls, "the postponed calls have not finished")
            assert cluster.kv.get(f"{name}/written").value == stamp
            assert cluster.kv.get(f"{name}/leased") is None
            assert self.settings["written"] == stamp
            assert not job._job._queue._kept
            assert not job._job._queue._unsettled
            assert watch.closed
            self.cmap.iteration("totem.").finalize()
            assert iteration._finalized
            assert not self.cmap._tracks

        victims = [Finalizer(write), Finalizer(read), awaiting_in(cluster.lock(f"{name}-coroutine"))]
        return [*victims, *map(suspended_in, blocks)], check


def take_lock(program):
    with program.cluster.lock(f"{program.name}-free", PATIENCE):
        program.cluster.kv.put(f"{program.name}/key", b"")


def lock_in_a_batch(program):
    batcher = program.cluster._session.locks.current()._batcher
    batcher._crowded_until = math.inf
    take_lock(program)
    batcher._crowded_until = 0.0


def lead(program):
    program.cluster.leader(f"{program.name}-free", b"", PATIENCE).release()


def use_queue(program):
    program.queue.put(b"job")
    job = program.queue.get(PATIENCE)
    assert job.data == b"job"
    job.ack()


def get_setting(program):
    assert program.settings.get("key") == b"value"


def share_request(program):
    with mock.patch.object(program.settings._link.call_thread, "_sharers", {"another thread"}):
        program.settings["key"] = b"value"


def use_handles(program):
    program.locks.exclusive(f"{program.name}-free").release()
    program.cmap.get("totem.token")


def set_own_variable(_):
    for value in range(3):
        own_variable.set(value)
        assert own_variable.get() == value


def use_asyncio(program):
    async def run():
        async with libais.AsyncConnection(program.cluster).lock(f"{program.name}-free", PATIENCE):
            await program.cluster.kv.aput(f"{program.name}/key", b"")

    program.runner.run(run())


CALLS = {
    call.__name__: call
    for call in (
        get_setting, take_lock, lock_in_a_batch, lead, use_queue, share_request, use_handles,
        set_own_variable, use_asyncio,
    )
}  # fmt: skip


def collect_at_each_point(program, call, stride):
    """Return the number of points that were tried."""
    call(program)
    for count, point in enumerate(itertools.count(1, stride)):
        victims, check = program.abandon()
        began = time.monotonic()
        with Collector(victims, point):
            call(program)
        assert time.monotonic() - began < ANSWER_MARGIN, f"point {point} has stalled the call"
        is_past_end = bool(victims)
        victims.clear()
        check()
        assert deadline.seconds_left() > PATIENCE, "an abandoned timeout still applies"
        if is_past_end:
            return count


def main(mode, stride, *names):
    faulthandler.enable()
    failures = []
    sys.unraisablehook = lambda failure: (failures.append(failure), sys.__unraisablehook__(failure))
    logging.getLogger("libais").addFilter(lambda record: failures.append(record) or True)
    program = Program(mode)
    with asyncio.Runner() as program.runner:
        for name in names:
            print(name, collect_at_each_point(program, CALLS[name], int(stride)), flush=True)
            assert not failures


if __name__ == "__main__":
    main(*sys.argv[1:])
