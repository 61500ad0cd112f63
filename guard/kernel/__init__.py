"""The guard's kernel layer. It carries out the core's effects, and turns what it sees into events."""
