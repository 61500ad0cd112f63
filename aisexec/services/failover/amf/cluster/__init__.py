"""Coordination between nodes: state exchange, hello, takeover, fencing, leases, maintenance and reload."""
