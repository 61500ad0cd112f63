"""Passes a job that takes longer than five minutes to a thread, with the `keep` block of 2.0.0's manual."""

import threading

import world

import libais


def shop():
    archives = libais.connect().queue("archives")
    for number in world.requests():
        archives.put(b"%d" % number)


def handle(job):
    with job.keep():
        world.work(job.data, seconds=6)
    job.ack()


def worker():
    archives = libais.connect().queue("archives")
    world.ready()
    for job in archives:
        threading.Thread(target=handle, args=(job,)).start()
