"""aisexec-bench: measure the daemon's throughput and latency from a client's side."""
