"""Counts calls of Python functions, which unlike times do not depend on the machine or its load."""

import sys
from collections import Counter
from contextlib import contextmanager


@contextmanager
def function_calls(*packages):
    """Yield the calls that this thread makes to the functions of these packages, by their names."""
    counted = Counter()

    def count(frame, event, _):
        if event == "call" and (module := frame.f_globals.get("__name__", "")).startswith(packages):
            counted[f"{module}.{frame.f_code.co_qualname}"] += 1

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        yield counted
    finally:
        sys.setprofile(before)


@contextmanager
def executed_lines(*packages):
    """Like `function_calls`, but also count each line, which shows a loop that calls nothing."""
    counted = Counter()

    def on_call(frame, *_):
        if not (module := frame.f_globals.get("__name__", "")).startswith(packages):
            return None
        name = f"{module}.{frame.f_code.co_qualname}"

        def count(*_):
            counted[name] += 1
            return count

        return count

    before = sys.gettrace()
    sys.settrace(on_call)
    try:
        yield counted
    finally:
        sys.settrace(before)
