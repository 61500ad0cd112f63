"""The guard's core: a state machine without I/O. It takes events and the time, and returns effects."""
