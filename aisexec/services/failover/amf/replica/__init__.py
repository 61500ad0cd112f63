"""The local replica of a service: its role, its driver, and the state that outlasts the daemon.

A `LocalUnit` holds these parts, and they know nothing of it. The tasks that work on the unit are in
runner/replica_*.py. See docs/internals/replicas.md.
"""
