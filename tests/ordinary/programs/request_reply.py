"""Asks a server through a message queue, and waits for its reply."""

import world

from libais import msg


def client():
    with msg.Handle() as messages:
        for number in world.requests():
            messages.ask("quotes", b"%d" % number, timeout=10)


def server():
    with msg.Handle() as messages:
        quotes = messages.open("quotes", create=True)
        world.ready()
        for message in quotes:
            world.receive(message.data)
            message.reply(b"done")
