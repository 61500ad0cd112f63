"""Compares where and in which order Pacemaker starts the resources of a CIB with what its import does."""
