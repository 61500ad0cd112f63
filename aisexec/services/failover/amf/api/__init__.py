"""Library calls: the SA Forum AMF API for components, and node attributes for OCF agents."""
