"""The deterministic simulator: a whole cluster in one process, on a virtual clock and a faulty network."""
