"""A program that inserts increasing numbers into a database: writer.py FIRST_NUMBER ADDRESS...

It prints each acknowledged number with the time. It speaks PostgreSQL's protocol itself, because starting
psql for every row would load the machine more than the cluster does.
"""

import itertools
import socket
import struct
import sys
import time

INTERVAL = 0.2
"""Seconds between two attempts."""

SILENCE_MAX = 2
"""Seconds after which a connection to a silent machine is given up. A slow commit is waited for."""


def connect(address):
    connection = socket.create_connection((address, 5432), timeout=1)
    connection.settimeout(None)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, SILENCE_MAX * 1000)
    return connection


def exchange(connection, kind, body):
    """Send a message, and return once the server is ready for the next. Raise OSError if it fails."""
    connection.sendall(kind + struct.pack("!I", 4 + len(body)) + body)
    while True:
        head = connection.recv(5, socket.MSG_WAITALL)
        if len(head) < 5 or head[:1] == b"E":
            raise ConnectionError
        if length := int.from_bytes(head[1:]) - 4:
            connection.recv(length, socket.MSG_WAITALL)
        if head[:1] == b"Z":
            return


def main(first, addresses):
    numbers = itertools.count(first)
    for address in itertools.cycle(addresses):
        try:
            with connect(address) as connection:
                exchange(connection, b"", b"\0\3\0\0user\0shop\0database\0postgres\0\0")
                for number in numbers:
                    exchange(connection, b"Q", b"insert into numbers values (%d)\0" % number)
                    print(number, time.time(), flush=True)
                    time.sleep(INTERVAL)
        except OSError:
            time.sleep(INTERVAL)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
