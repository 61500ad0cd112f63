"""Saves each call of a telephone switch in a section of a checkpoint, for a standby."""

import world

from libais import ckpt

ATTRIBUTES = ckpt.Attributes(max_sections=1000, max_section_size=64)


def switch():
    with ckpt.Handle() as handle, handle.open("calls", ATTRIBUTES) as calls:
        for number in world.requests():
            calls.section_create(str(number), b"ringing")


def standby():
    with ckpt.Handle() as handle, handle.open("calls", ATTRIBUTES) as calls:
        for _ in world.afterwards():
            world.show([int(section.section_id) for section in calls.sections()])
