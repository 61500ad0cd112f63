"""Installed as `ipc.waiting`: `libais.waiting`, by the name it had at first.

This folder has no __init__.py: whoever has an ipc.py or a package ipc of his own gets that, wherever it
stands on the path.
"""

from aisexec_ipc.waiting import GeventWaiter, ThreadWaiter, Waiter, default_waiter

__all__ = ["GeventWaiter", "ThreadWaiter", "Waiter", "default_waiter"]
