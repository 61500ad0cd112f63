"""A client that writes numbered rows, and prints the number and the time of each acknowledged one.

Usage: writer.py mariadb|redis ADDRESS FIRST_ROW|pool [REDIS_PASSWORD]. It speaks the protocols itself,
because starting a client program for each row would take the processor from the cluster.
"""

import socket
import struct
import sys
import time

ROWS_MAX = 1_000_000
POOL_MAX = 500
PAUSE = 0.03
CONNECT_TIMEOUT = 0.2
ANSWER_TIMEOUT = 1.0

USER = "shop"
"""MariaDB's user, which has no password."""
PASSWORD = "secret"
"""Redis's password."""

PROTOCOL_41_AND_SECURE_CONNECTION = 0x8200
LATIN1 = 8
COM_QUERY = b"\x03"


class MariaDB:
    port = 3306

    def __init__(self, stream):
        self._stream = stream
        self._read()
        login = struct.pack("<IIB23x", PROTOCOL_41_AND_SECURE_CONNECTION, 1 << 16, LATIN1)
        self._ask(1, login + USER.encode() + b"\0\0")

    def write(self, row):
        self._ask(0, COM_QUERY + f"insert into d.t values ({row})".encode())

    def _read(self):
        return self._stream.read(int.from_bytes(self._stream.read(4)[:3], "little"))

    def _ask(self, sequence, packet):
        self._stream.write(len(packet).to_bytes(3, "little") + bytes([sequence]) + packet)
        self._stream.flush()
        if not (answer := self._read()).startswith(b"\0"):
            raise ConnectionError(answer)


class Redis:
    port = 6379

    def __init__(self, stream, password=PASSWORD):
        self._stream = stream
        self._ask(f"auth {password}", b"+OK\r\n")

    def write(self, row):
        self._ask(f"sadd rows {row}", b":1\r\n")

    def _ask(self, command, success):
        self._stream.write(f"{command}\r\n".encode())
        self._stream.flush()
        if (answer := self._stream.readline()) != success:
            raise ConnectionError(answer)


def fill_pool(protocol, address, login):
    """Take all of the server's connections, and each that becomes free. Print a line at the first refusal."""
    pool = []
    is_full = False
    while len(pool) < POOL_MAX:
        try:
            connection = socket.create_connection((address, protocol.port), ANSWER_TIMEOUT)
            pool.append(protocol(connection.makefile("rwb"), *login))
        except OSError:
            if not is_full:
                print(len(pool), flush=True)
            is_full = True
            time.sleep(10 * PAUSE)


def main(kind, address, first_row, *login):
    protocol = {"mariadb": MariaDB, "redis": Redis}[kind]
    if first_row == "pool":
        fill_pool(protocol, address, login)
        return
    rows = iter(range(int(first_row), int(first_row) + ROWS_MAX))
    for _ in rows:
        try:
            with socket.create_connection((address, protocol.port), CONNECT_TIMEOUT) as connection:
                connection.settimeout(ANSWER_TIMEOUT)
                with connection.makefile("rwb") as stream:
                    session = protocol(stream, *login)
                    for row in rows:
                        session.write(row)
                        print(row, time.monotonic(), flush=True)
                        time.sleep(PAUSE)
        except OSError:
            time.sleep(PAUSE)


if __name__ == "__main__":
    main(*sys.argv[1:])
