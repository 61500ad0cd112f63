"""Long-running tests of clusters on faulty links."""
