"""Runs real clusters on this machine for tests. Start with `cluster.Cluster` and `programs.HistoryProgram`.
"""
