"""Serves a queue on four threads. The handler takes a lock, and writes to the store."""

import world

import libais


def shop():
    invoices = libais.connect().queue("invoices")
    for number in world.requests():
        invoices.put(b"%d" % number)


def worker():
    def handle(job):
        with cluster.lock(f"customer/{int(job.data) % 5}"):
            cluster.kv.put("invoices/last", job.data)
            world.work(job.data, seconds=0.01)

    with libais.connect() as cluster:
        invoices = cluster.queue("invoices")
        world.ready()
        invoices.serve(handle, threads=4)
