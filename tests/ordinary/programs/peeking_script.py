"""Prints the jobs of a queue until it seems empty, and acknowledges none."""

import world

import libais


def script():
    reports = libais.connect().queue("reports")
    reports.put_many([b"1", b"2", b"3"])
    for _ in world.requests():
        try:
            while True:
                world.record("attempt", int(reports.get(1).data))
        except TimeoutError:
            print("that is all")
