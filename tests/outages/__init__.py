"""A long-running test that cuts the power of real nodes."""
