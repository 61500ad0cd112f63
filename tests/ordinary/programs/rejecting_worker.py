"""Polls as with BRPOP, and rejects a job that fails, as a consumer of RabbitMQ does."""

import world

import libais


def shop():
    hooks = libais.connect().queue("webhooks")
    for number in world.requests():
        hooks.put(b"%d" % number)


def worker():
    hooks = libais.connect().queue("webhooks")
    world.ready()
    while True:
        try:
            job = hooks.get(timeout=1)
        except TimeoutError:
            continue
        try:
            world.work(job.data)
        except Exception:
            job.nack()
        else:
            job.ack()
