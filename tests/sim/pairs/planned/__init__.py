"""The pairs of planned steps, in which nothing fails (docs/internals/simulation.md).

table      the pairs
machines   services whose actions take time, and a database under a writer
cluster    the simulated cluster, and what the operator has asked of it
steps      how each step is played and undone
checkers   the standard for runs without a fault
play       the phases of a run

Each ordered pair is played with the second step during the first and after it, and is then undone. The
service is a unit on a disk, a replicated database under a writer, or that database `after` another service.
The seed draws the cluster, the nodes and the time of each action, up to 95 % of its timeout. A pair that
counts as a failure is judged only by the safety checkers.

The database has no lag, and a slow step below its agent. A replica copies rows only from a start or
notification that names the primary until the beginning of its stop.
"""
