"""Infers from amf.conf which services should run on the same node."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from aisexec.config.types.cluster import Cluster, Component, Group


def related(cluster: Cluster, groups: Sequence[Group]) -> tuple[tuple[str, str], ...]:
    """Return pairs in which the first service needs the second but is not colocated with it."""
    return tuple(
        (group.label, other.label)
        for group in groups
        for other in groups
        if group is not other
        and other.number not in group.beside
        and (other.number in group.needs or _uses(cluster, group, other))
    )


def _uses(cluster: Cluster, group: Group, other: Group) -> bool:
    """Return True if `group` uses a path on a file system that `other` mounts."""
    directories = [
        directory for one in _components(cluster, other) for directory in _mounted(one) if directory
    ]
    words = [word for one in _components(cluster, group) for word in _words(one)]
    return any(
        word == directory or word.startswith(f"{directory}/") for word in words for directory in directories
    )


def _components(cluster: Cluster, group: Group) -> tuple[Component, ...]:
    return cluster.units[group.units[0]].components if group.units else ()


def _mounted(component: Component) -> Iterator[str]:
    if component.mount[1]:
        yield component.mount[1].rstrip("/")
    if component.instantiate[:1] and component.instantiate[0].endswith("/Filesystem"):
        yield dict(component.env).get("OCF_RESKEY_directory", "/").rstrip("/")


def _words(component: Component) -> Iterator[str]:
    yield component.directory
    for word in (*component.instantiate, *(value for _, value in component.env)):
        yield word.rpartition("=")[2]
