"""Compares two commits by what simulated clusters do. See `python -m tests.traces --help`."""
