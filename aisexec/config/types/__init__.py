"""The configuration as plain values. It is the only part of `config` that the services import."""
