"""Looks at a dead letter, hands it back, and requeues it."""

import world

import libais


def operator():
    cluster = libais.connect()
    letters = cluster.queue("letters", max_deliveries=1)
    failed = cluster.queue("letters.dead")
    for number in world.requests():
        letters.put(b"%d" % number)
        letters.get().nack()
        job = failed.get()
        print("failed:", job.data)
        job.nack()
        if letters.requeue():
            job = letters.get()
            world.receive(job.data)
            job.ack()
