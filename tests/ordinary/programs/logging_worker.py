"""Sends mail, and logs a failure so that the worker stays alive."""

import logging

import world

import libais


def shop():
    mail = libais.connect().queue("mail")
    for number in world.requests():
        mail.put(b"%d" % number)


def worker():
    mail = libais.connect().queue("mail")
    world.ready()
    for job in mail:
        try:
            world.work(job.data)
            job.ack()
        except Exception:
            logging.exception("the mail was not sent")
