"""The node-local runner, which brings this node's units to their assigned roles and reports the result."""
