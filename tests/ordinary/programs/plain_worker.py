"""The three lines of a worker, without any error handling."""

import world

import libais


def shop():
    with libais.connect() as cluster:
        orders = cluster.queue("orders")
        for number in world.requests():
            orders.put(b"%d" % number)


def worker():
    with libais.connect() as cluster:
        orders = cluster.queue("orders")
        world.ready()
        for job in orders:
            world.work(job.data)
            job.ack()
