"""The key-value store. See `engine`."""
