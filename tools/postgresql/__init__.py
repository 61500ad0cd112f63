"""Health checks for PostgreSQL and Patroni."""
