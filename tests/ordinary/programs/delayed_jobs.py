"""Sends a reminder two seconds after each request."""

import world

import libais


def shop():
    reminders = libais.connect().queue("reminders")
    for number in world.requests():
        reminders.put(b"%d" % number, delay=2)


def worker():
    reminders = libais.connect().queue("reminders")
    world.ready()
    for job in reminders:
        try:
            world.work(job.data)
            job.ack()
        except world.DatabaseError:
            job.nack(delay=1)
