"""Golden scripts of service failover. See README.md."""
