"""Loads the pickles that name this module: release 1.6.0 defined `Advice` here."""

from aisexec_ipc.status.advice import *  # noqa: F403
