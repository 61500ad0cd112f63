"""What all services are built from. It imports no service."""
