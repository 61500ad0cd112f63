"""A fake kernel for the guard's real core. It needs only a virtual clock, and knows nothing of clusters."""
