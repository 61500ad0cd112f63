"""AMF's part of the daemon's exit. `waits` answers aisexec.node.exit.stages."""
