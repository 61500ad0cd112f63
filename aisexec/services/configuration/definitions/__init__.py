"""The service definitions as cluster state, and the comparison of configurations before a reload."""
