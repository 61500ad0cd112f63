"""The commands `crm_attribute` and `attrd_updater`, as a simulated agent runs them."""

from __future__ import annotations

from collections.abc import Callable, Generator
from itertools import count
from typing import ClassVar, Final, NamedTuple, Protocol

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import AmfRequest, AttributeOperation, Scope
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.clients import Clients
from aisexec_tools.sim.cluster.clients import Node as NodeOfClients
from aisexec_tools.sim.guard.processes import Process
from aisexec_tools.sim.programs.program import Pending, Program, pack

TIMEOUT: Final = 5.0
"""The seconds after which a real command gives up."""

FIRST_PID: Final = 700_000


class Node(NodeOfClients, Protocol):
    clients: Clients


class Request(NamedTuple):
    """One command about a transient attribute of a node."""

    what: AttributeOperation
    node: str
    name: str
    value: str = ""

    def packed(self) -> bytes:
        layout, name, value = amf.AMF_ATTRIBUTE_REQUEST, self.name.encode(), self.value.encode()
        head = AmfRequest.ATTRIBUTE, layout.size + len(name) + len(value), self.what, Scope.NODE
        return pack(layout, *head, len(name), len(value), pack_name(self.node.encode())) + name + value


Script = Generator[Request | float, str | None, None]
"""Yields commands, and the seconds of each `sleep`.

A command returns its output, or None if it has failed or the attribute does not exist.
"""


class _Command(Program):
    service: ClassVar[str] = "attribute command"
    on_result: Callable[[str | None], None] = staticmethod(lambda output: None)

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        self.on_result(bytes(answer[amf.AMF_TEXT_RESPONSE.size :]).decode() if error == CsError.OK else None)

    def ended(self, how: str) -> None:
        self.on_result(None)


class AttributeCommands:
    """Runs scripts on one node. Like a real command, each request has a connection of its own."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._pids = count(FIRST_PID)

    def run(self, process: Process, script: Script, then: Callable[[], object]) -> None:
        """Run a script as part of a process, and call `then` unless the process is killed first."""

        def resume(output: str | None) -> None:
            try:
                request = script.send(output)
            except StopIteration:
                then()
                return
            if not isinstance(request, Request):
                process.after(request, lambda: resume(None))
            else:
                self._send(request, lambda result: process.after(0.0, lambda: resume(result)))

        resume(None)

    def _send(self, request: Request, on_result: Callable[[str | None], None]) -> None:
        node, pid = self._node, next(self._pids)
        kernel, is_open = node.guard.kernel, True

        def finish(output: str | None) -> None:
            nonlocal is_open
            if is_open:
                is_open = False
                node.later(0.0, lambda: node.process.do(lambda: node.clients.exit(pid)))
                kernel.later(0.0, lambda: on_result(output))

        def call() -> None:
            command = node.clients.program(pid)
            if isinstance(command, _Command):
                command.on_result = finish
                command.want(Pending("attribute", request.packed()))
            else:
                finish(None)

        def connect() -> None:
            node.clients.connect(pid, amf.SERVICE_NAME, _Command)
            node.process.do(call)

        if node.up:
            node.later(0.0, connect)
            kernel.later(TIMEOUT, lambda: finish(None))
        else:
            finish(None)
