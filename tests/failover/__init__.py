"""Measures the outages of a two-node cluster under aisexec and under Pacemaker."""
