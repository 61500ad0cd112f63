"""Works on a long job inside `with job:`, in a pool of threads."""

from concurrent.futures import ThreadPoolExecutor

import world

import libais


def shop():
    backups = libais.connect().queue("backups")
    for number in world.requests():
        backups.put(b"%d" % number)


def handle(job):
    with job:
        world.work(job.data, seconds=6)


def worker():
    with libais.connect() as cluster, ThreadPoolExecutor(4) as pool:
        backups = cluster.queue("backups")
        world.ready()
        for job in backups:
            pool.submit(handle, job)
