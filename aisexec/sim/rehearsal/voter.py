"""HANDOFF: the old name of qnetd.py."""

from aisexec.sim.rehearsal.qnetd import Qnetd

Voter = Qnetd  # HANDOFF
