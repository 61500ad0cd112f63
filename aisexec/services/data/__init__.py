"""The services that hold replicated data for programs: the SA Forum's, and the key-value store."""
