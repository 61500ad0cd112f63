"""Works until its queue is empty, as a cron job does. It hands each new job back once."""

import contextlib

import world

import libais


def script():
    imports = libais.connect().queue("imports")
    for number in world.requests():
        imports.put(b"%d" % number)
        with contextlib.suppress(TimeoutError):
            while True:
                job = imports.get(0.2)
                if job.deliveries == 1:
                    job.nack()
                else:
                    world.receive(job.data)
                    job.ack()
