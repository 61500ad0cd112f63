"""An asyncio server whose standbys have all sessions in memory: python3 sessions_tcp.py [ADDRESS]"""

import asyncio
import os
import re
import sys
from contextlib import suppress

from libais import amf, ckpt

ADDRESS = (sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1", 7000)
NODE = os.environ.get("SA_AMF_NODE", "localhost")
REQUEST = re.compile(rb"(\w{1,32}) (\d{1,18}) (-?\d{1,18})\r?\n")  # SESSION SERIAL AMOUNT


class Sessions:
    """A copy in memory of the stored sessions."""

    def __init__(self, stored: ckpt.Mapping) -> None:
        self.stored = stored
        self.copy: dict[str, bytes] = {}
        self.lock = asyncio.Lock()

    async def catch_up(self) -> None:
        async with self.lock:
            changes = await self.stored.achanges()
            if changes.reset:
                self.copy = dict(await self.stored.aitems())
            elif changes.changed:
                for session in changes.changed:
                    self.copy.pop(session, None)  # it may have been deleted
                self.copy.update(await self.stored.aitems(changes.changed))

    async def follow(self) -> None:
        while True:
            await asyncio.sleep(0.1)
            await self.catch_up()

    async def add(self, session: str, serial: int, amount: int) -> bytes:
        async with self.lock:
            last, total = map(int, self.copy.get(session, b"0 0").split())
            if serial > last:  # a repeated request counts once
                last, total = serial, total + amount
                state = b"%d %d" % (last, total)
                await self.stored.aset(session, state)  # store first, then acknowledge
                self.copy[session] = state
            return f"{last} {total} {NODE}\n".encode()


async def serve(sessions: Sessions, role: amf.Role) -> None:
    """Answer clients until the role ends."""
    clients: set[asyncio.StreamWriter] = set()

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        clients.add(writer)
        try:
            while (request := REQUEST.fullmatch(await reader.readline())) and not role.changed.is_set():
                writer.write(await sessions.add(request[1].decode(), int(request[2]), int(request[3])))
                await writer.drain()
        except (OSError, ValueError) as error:  # the client reconnects and repeats its request
            print(f"closing a connection: {error}", file=sys.stderr)
        finally:
            clients.remove(writer)
            writer.close()

    server = await asyncio.start_server(answer, *ADDRESS)
    await role.await_changed()
    server.close()
    async with sessions.lock:  # no write may be in flight when the successor starts
        for writer in clients:
            writer.close()
    await asyncio.sleep(0)  # the loop closes the sockets while this node still has the address


async def main() -> None:
    with ckpt.Handle(retry_for=60) as handle:
        sessions = Sessions(await handle.amapping("tcp-sessions", durable=True, max_keys=250_000))
        await sessions.catch_up()  # load first, then register
        async with amf.Component() as component, asyncio.TaskGroup() as tasks:
            following = tasks.create_task(sessions.follow())
            async for role in component.aroles():
                if role.active:
                    await sessions.catch_up()  # the predecessor's last changes
                    await serve(sessions, role)
            following.cancel()


with suppress(KeyboardInterrupt):
    asyncio.run(main())
