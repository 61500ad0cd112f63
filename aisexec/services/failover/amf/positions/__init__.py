"""How far a database's replica has come: the query for its position, and the comparison of two positions.

Each database has one module. Nothing here does I/O; replica/poller.py runs the queries.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Component, Kind
from aisexec.services.failover.amf.positions import mariadb, mysql, redis
from aisexec.services.failover.amf.positions.types import Database, Order, ServerState

__all__ = ["MARIADB", "MYSQL", "REDIS", "Database", "Order", "ServerState", "database_of", "queried_database"]

MARIADB: Final = mariadb.DATABASE
MYSQL: Final = mysql.DATABASE
REDIS: Final = redis.DATABASE

_BY_AGENT: Final = {database.agent: database for database in (MARIADB, MYSQL, REDIS)} | {"valkey": REDIS}


def database_of(component: Component) -> Database | None:
    """Return the database of a replica if its positions outlast a primary, and so can decide a failover."""
    database = queried_database(component)
    return None if database is MYSQL else database


def queried_database(component: Component) -> Database | None:
    """Return the database of a replica, or None. The provider does not matter, as users patch agents."""
    if component.kind is not Kind.AGENT or not component.promotes:
        return None
    return _BY_AGENT.get(component.instantiate[0].rpartition("/")[2])
