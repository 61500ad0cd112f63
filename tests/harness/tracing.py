"""Raises an exception at each point of a libais call in turn, as a signal handler could.

A point is the start of a line or the return from a call, together with the stack that leads to it.  The lines
`try:` and `with` are left out, and so are the first and last instructions of an exception handler.  The
interpreter runs no signal handler there, and a trace function that raises would skip `__exit__`.
"""

import dis
import functools
import linecache
import sys

PACKAGES = ("libais", "aisexec_ipc", "contextlib")
CALLS = {"CALL", "CALL_KW", "CALL_FUNCTION_EX"}
UNINTERRUPTIBLE = {
    "NOP", "PUSH_EXC_INFO", "CLEANUP_THROW", "POP_EXCEPT", "RERAISE", "RETURN_VALUE", "YIELD_VALUE",
}


@functools.cache
def points_of(code):
    """Return the offsets of the instructions before which an exception is raised."""
    bytecode, line_starts = dis.Bytecode(code), dict(dis.findlinestarts(code))

    def handler(instruction):
        entries = bytecode.exception_entries
        return [entry.target for entry in entries if entry.start <= instruction.offset < entry.end]

    offsets, previous = set(), None
    for instruction in bytecode:
        line = linecache.getline(code.co_filename, line_starts.get(instruction.offset) or 0).strip()
        starts_line = line and not line.startswith(("with ", "async with ", "try:"))
        follows_call = previous and previous.opname in CALLS and handler(previous) == handler(instruction)
        if (starts_line or follows_call) and instruction.opname not in UNINTERRUPTIBLE:
            offsets.add(instruction.offset)
        previous = instruction
    return offsets


def untraced(call):
    """Run a call of the test in the middle of a traced one."""
    return call()


class Interrupter:
    """Interrupts each run at the first point that no earlier run has reached, or at every `stride`th one."""

    def __init__(self, kind, stride=1):
        self.kind, self.stride = kind, stride
        self.seen = set()
        self.raised = None
        """The last run's exception.  It keeps its frames alive, as it does in a program's `except` block."""
        self.where = ""

    def run(self, call):
        """Run `call`, and return True if it was interrupted.  The exception must come out unchanged."""
        self.raised, before = None, sys.gettrace()
        sys.settrace(self._on_call)
        try:
            call()
        except self.kind as error:
            if error is not self.raised:
                raise
            return True
        finally:
            sys.settrace(before)
        assert self.raised is None, "the exception was swallowed"
        return False

    def _on_call(self, frame, *_):
        if not frame.f_globals.get("__name__", "").startswith(PACKAGES):
            return None
        stack, caller = [], frame
        while caller.f_code is not Interrupter.run.__code__:
            # Python ignores the exceptions of finalizers.  Another greenlet's stack ends elsewhere.
            if caller.f_code.co_name in ("__del__", "untraced") or caller.f_back is None:
                return None
            stack.append((id(caller.f_code), caller.f_lasti))
            caller = caller.f_back
        path, offsets = hash(tuple(stack)), points_of(frame.f_code)

        def on_instruction(frame, event, _):
            if frame.f_lasti in offsets and event == "opcode" and (path, frame.f_lasti) not in self.seen:
                self.seen.add((path, frame.f_lasti))
                if len(self.seen) % self.stride == 0:
                    self.where = f"{frame.f_code.co_filename}:{frame.f_lineno}"
                    self.raised = self.kind()
                    raise self.raised
            return frame.f_trace

        # Python 3.13 enables the events of instructions only for a frame that already has a trace function.
        frame.f_trace = on_instruction
        frame.f_trace_lines, frame.f_trace_opcodes = False, True
        return on_instruction
