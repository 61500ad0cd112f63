"""Runs the fence agents. The ledger decides when a node is fenced, and records the result."""
