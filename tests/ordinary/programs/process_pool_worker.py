"""Renders each job in a pool of processes, and acknowledges it in a callback."""

import functools
from concurrent.futures import ProcessPoolExecutor

import world

import libais


def shop():
    documents = libais.connect().queue("documents")
    for number in world.requests():
        documents.put(b"%d" % number)


def acknowledge(job, future):
    future.result()
    job.ack()


def worker():
    with libais.connect() as cluster, ProcessPoolExecutor(2) as pool:
        documents = cluster.queue("documents")
        world.ready()
        for job in documents:
            pool.submit(world.work, job.data).add_done_callback(functools.partial(acknowledge, job))
