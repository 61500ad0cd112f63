"""The guard supervises the processes, virtual IPs and mounts of services, and commands run under a lock."""
