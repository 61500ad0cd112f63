"""Passes a job that takes longer than five minutes to a thread, with the `keep` block of 2.0.0's manual."""

import threading

import world

import libais


def shop():
    backups = libais.connect().queue("backups")
    for number in world.requests():
        backups.put(b"%d" % number)


def handle(job):
    with job.keep():
        world.work(job.data, seconds=6)
    job.ack()


def worker():
    backups = libais.connect().queue("backups")
    world.ready()
    for job in backups:
        threading.Thread(target=handle, args=(job,)).start()
