"""Shows the events of a history as a trace or as a picture."""
