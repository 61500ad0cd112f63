"""The services that run the operator's applications and report on them."""
