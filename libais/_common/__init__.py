"""The private code that several services share."""
