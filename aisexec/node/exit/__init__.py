"""The daemon's exit. `stages` owns it, and aisexec.exit_limits has its time limits."""
