"""The local replica of a service: its role, its promotion and demotion, and what its agent is told.

A `LocalUnit` holds the role, the driver and the switchover. The other modules work on a `LocalUnit`, and the
unit's runner calls them. See docs/internals/replicas.md.
"""
