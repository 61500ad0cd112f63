"""Compares votequorum with corosync-vqsim and with corosync nodes in the same ring."""
