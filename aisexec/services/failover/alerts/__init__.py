"""Alerts and hooks: the commands and webhooks that follow events. See docs/internals/amf.md."""
