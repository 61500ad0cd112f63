"""The services that distribute, compare and reload configuration files."""
