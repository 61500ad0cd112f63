"""AMF's part of the daemon's exit. `waits` answers aisexec.node.exit.stages.

Every node that shuts down sends `ShutdownAnnounced` (last_vote.py), and a restart sends none. Two nodes that
announce at once may both say that quorum remains. Each corrects that on delivery of the other's message,
before it confirms a stop and before it may exit. A new ring forgets the announcements, so the services start
again in the next ring that has quorum without one.
"""
