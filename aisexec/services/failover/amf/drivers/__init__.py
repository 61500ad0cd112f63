"""Drivers that start, check and stop one component: a process, systemd unit, OCF agent, address or mount.

SA-aware and proxied components are driven through callbacks to their registered clients.
"""
