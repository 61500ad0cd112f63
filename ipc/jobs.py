"""A compatibility alias of `libais.lck._cron`."""

from libais.lck._cron import *  # noqa: F403
