"""Two programs redeem vouchers from a shared dictionary with `pop`."""

import time

import world

import libais


def shop():
    vouchers = libais.connect().settings("vouchers")
    for number in world.requests():
        vouchers[str(number)] = b"%d" % number


def redeemer():
    vouchers = libais.connect().settings("vouchers")
    world.ready()
    while True:
        for key in list(vouchers):
            if value := vouchers.pop(key, None):
                world.receive(value)
        time.sleep(0.5 - time.time() % 0.5)
