"""How a program waits for the executive: its thread blocked, or other greenlets running meanwhile."""

from aisexec_ipc.waiting import GeventWaiter, ThreadWaiter

__all__ = ["GeventWaiter", "ThreadWaiter"]
