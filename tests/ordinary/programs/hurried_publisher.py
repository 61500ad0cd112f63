"""Publishes two cameras' frames with a short timeout. The recorder pauses for its disk now and then."""

import time

import world

import libais


def camera():
    frames = libais.connect().events("frames", subscribe=False)
    for number in world.requests():
        frames.publish(b"%60000d" % number, timeout=0.01)


second_camera = camera


def recorder():
    frames = libais.connect().events("frames")
    world.ready()
    for count, frame in enumerate(frames):
        world.receive(frame.data.strip())
        if count % 500 == 0:
            time.sleep(1)
