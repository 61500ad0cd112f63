"""Runs in a guest, and stores the numbers that a client on the host sends in durable state.

The acknowledgements thus reach a machine that keeps its power. The arguments are a name and a TCP port.
"""

from __future__ import annotations

import socket
import socketserver
import sys

from libais import ckpt, msg

RETRY_FOR = 600.0


class Request(socketserver.StreamRequestHandler):
    """Answers a number with the host name, and `list` with the numbers that both stores have."""

    def handle(self) -> None:
        for line in self.rfile:
            if line == b"list\n":
                queued = {int(message.data) for message in queues.browse(name)}
                reply = " ".join(str(number) for number in map(int, checkpoint) if number in queued)
            else:
                checkpoint[str(int(line))] = line
                queues.send(name, line)
                reply = socket.gethostname()
            self.wfile.write(f"{reply}\n".encode())


if __name__ == "__main__":
    name, port = sys.argv[1:]
    checkpoint = ckpt.Handle(retry_for=RETRY_FOR).mapping(name, durable=True)
    queues = msg.Handle(retry_for=RETRY_FOR)
    queues.open(name, create=True, persistent=True, durable=True).close()
    socketserver.ThreadingTCPServer(("", int(port)), Request).serve_forever()
