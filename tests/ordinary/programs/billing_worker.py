"""Books payments. One that fails is left to the queue, which gives up after five deliveries."""

import logging

import world

import libais


def shop():
    payments = libais.connect().queue("payments")
    for number in world.requests():
        payments.put(b"%d" % number)


def book(job):
    world.work(job.data)
    job.ack()


def worker():
    payments = libais.connect().queue("payments", max_deliveries=5)
    world.ready()
    while True:
        try:
            book(payments.get())
        except Exception:
            logging.exception("the payment was not booked")


def accountant():
    failed = libais.connect().queue("payments.dead")
    world.ready()
    for job in failed:
        world.record("dead", int(job.data))
        job.ack()
