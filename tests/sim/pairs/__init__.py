"""The table of pairs: one lasting defect and one ordinary event (docs/internals/simulation.md).

table             the pairs, and what is expected of each
cluster           the simulated cluster with its services and clients
defects, events   how each defect and each event is played
play              the phases of a run
checkers          the three properties that are judged while the defect lasts
"""
