"""The commands that watch a cluster: `aisexec-top` and `aisexec-exporter`."""
