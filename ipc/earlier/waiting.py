"""A compatibility alias of `libais.waiting`, installed as `ipc.waiting`.

This directory has no __init__.py, so a program's own ipc.py or ipc package always takes precedence.
"""

from aisexec_ipc.waiting import GeventWaiter, ThreadWaiter, Waiter, default_waiter

__all__ = ["GeventWaiter", "ThreadWaiter", "Waiter", "default_waiter"]
