"""Collects rows from a trickle, and inserts them together."""

import contextlib

import world

import libais


def shop():
    rows = libais.connect().queue("rows")
    for number in world.requests():
        rows.put_many([b"%d" % number])


def worker():
    rows = libais.connect().queue("rows", prefetch=100)
    world.ready()
    while True:
        batch = [rows.get()]
        with contextlib.suppress(TimeoutError):
            while len(batch) < 100:
                batch.append(rows.get(timeout=1))
        for job in batch:
            world.work(job.data)
        rows.ack_many(batch)
