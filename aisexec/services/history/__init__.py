"""The cluster's history of services, nodes and operators' commands. See docs/protocol/services.md."""
