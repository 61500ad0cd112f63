"""Compares where and in which order Pacemaker starts the resources of a CIB with what its import does.

The comparison covers the cluster's start, and the loss and return of each node. Other tests run four common
configurations beside a real Pacemaker, through a killed server, a pulled cable and a move.
"""
