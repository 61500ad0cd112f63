"""Encodes one long video. As in RQ, a job that fails is not retried, but kept for the operator."""

import world

import libais


def shop():
    videos = libais.connect().queue("videos")
    for number in world.requests():
        videos.put(b"%d" % number)


def worker():
    videos = libais.connect().queue("videos", max_deliveries=1)
    world.ready()
    for job in videos:
        world.work(job.data, seconds=6)
        job.ack()


def operator():
    failed = libais.connect().queue("videos.dead")
    world.ready()
    for job in failed:
        world.record("dead", int(job.data))
        job.ack()
