"""The plan format, the generators of plans, their execution and shrinking, and the planted bugs."""
