"""The simulated network, clock, machines and nodes, the phases of a run, and the history that it records."""
