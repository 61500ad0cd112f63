"""The commands that `aisctl` has superseded. They keep their options and output."""
