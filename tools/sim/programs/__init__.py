"""The base classes of simulated clients, the CPG client and the quorum device."""
