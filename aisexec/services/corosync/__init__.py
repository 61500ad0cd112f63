"""The services that corosync has too, with the same messages."""
