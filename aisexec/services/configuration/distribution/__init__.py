"""Checks configuration files on all members and installs them on all nodes (`aisctl config apply`).

engine.py describes the two-phase commit, in which only `Commit` needs safe delivery. The proposer needs
quorum to send it, and answers its client after the last member's `Installed`. A commit discards all other
proposals, so only one of two concurrent changes takes effect.

A generation is the proposer's wall clock, raised above every generation that a member knows, with the
proposer's id in its low 16 bits. Each node keeps its revisions in the state file `config_revisions`.
"""
