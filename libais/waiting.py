"""The two ways to wait for the daemon: blocking the thread, or yielding to other gevent greenlets."""

from aisexec_ipc.waiting import GeventWaiter, ThreadWaiter

__all__ = ["GeventWaiter", "ThreadWaiter"]
