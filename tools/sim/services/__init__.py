"""One package for each service. `simulated` declares their interface, and `registry` lists them."""
