"""A fake service that runs programs through a real guard."""

import time

import gevent

from aisexec.host.programs import GuardedPrograms
from aisexec.services.base.programs import (
    Clean,
    Command,
)

TIMEOUT = 20


class Service:
    """Plays the role of a service that uses the guard, and records its events."""

    def __init__(self, directory):
        self.lines, self.events = [], []
        self.programs = GuardedPrograms(str(directory), lambda priority, text: self.lines.append(text))
        self.programs.connect(gevent.get_hub().loop, self.events.append)
        self.first = self.next()
        if isinstance(self.first, Clean):
            self.renew(60)

    def renew(self, seconds, **more):
        self.programs.lease(time.monotonic() + seconds, **more)

    def die(self):
        """Disconnect, which looks to the guard like a killed executive."""
        self.programs._disconnect()

    def next(self):
        """Wait for the next event and return it."""
        with gevent.Timeout(TIMEOUT):
            while not self.events:
                gevent.sleep(0.005)
        return self.events.pop(0)


def shell(script, **more):
    return Command(("/bin/sh", "-c", script, *more.pop("words", ())), {"WHO": "web"}, **more)
