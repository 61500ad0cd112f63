"""Hands a dozen jobs to a pool of two threads. Each takes two minutes, shortened as the waits are."""

from concurrent.futures import ThreadPoolExecutor

import world

import libais


def shop():
    exports = libais.connect().queue("exports")
    for number in world.requests():
        exports.put(b"%d" % number)


def handle(job):
    world.work(job.data, seconds=1.6)
    job.ack()


def worker():
    with libais.connect() as cluster, ThreadPoolExecutor(2) as pool:
        exports = cluster.queue("exports")
        world.ready()
        for job in exports:
            pool.submit(handle, job)
