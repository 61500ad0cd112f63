"""Checks configuration files on all members and installs them on all nodes (`aisctl config apply`)."""
