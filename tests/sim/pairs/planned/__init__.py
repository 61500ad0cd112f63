"""The pairs of planned steps, in which nothing fails (docs/internals/simulation.md).

table      the pairs
machines   services whose actions take time, and a database under a writer
cluster    the simulated cluster, and what the operator has asked of it
steps      how each step is played and undone
checkers   the standard for runs without a fault
play       the phases of a run
"""
