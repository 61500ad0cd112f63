"""The operator's interface: administrative commands, status, explanations, log lines and statistics."""
