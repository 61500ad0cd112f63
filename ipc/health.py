"""Loads the pickles that name this module: releases 1.5.0 and 1.6.0 defined `ClusterHealth` here."""

from aisexec_ipc.status.health import *  # noqa: F403
