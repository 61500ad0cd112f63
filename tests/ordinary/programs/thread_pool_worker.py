"""Hands each job to a pool of threads, and never looks at the futures."""

from concurrent.futures import ThreadPoolExecutor

import world

import libais


def shop():
    images = libais.connect().queue("images")
    for number in world.requests():
        images.put(b"%d" % number)


def handle(job):
    world.work(job.data, seconds=0.01)
    job.ack()


def worker():
    with libais.connect() as cluster, ThreadPoolExecutor(4) as pool:
        images = cluster.queue("images")
        world.ready()
        for job in images:
            pool.submit(handle, job)
