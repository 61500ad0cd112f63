"""Imports twenty files under SAM, which restarts it where it has failed."""

import time

import world

from libais import sam


def importer():
    handle = sam.Handle(5.0, sam.RecoveryPolicy.RESTART)
    handle.register()
    world.begin()
    handle.start()
    for number in range(int(handle.data_restore() or b"0"), 20):
        time.sleep(0.25)
        world.record("accepted", number)
        world.work(number)
        handle.data_store(b"%d" % (number + 1))
        handle.hc_send()
    handle.finalize()
    world.finished()
