"""The private code that several services share."""

import sys
from enum import Enum


def set_public_module(package: str) -> None:
    """Give the exceptions and value types in a package's `__all__` the package as their `__module__`.

    Tracebacks and pickles then show a public name, which every release can import.  Pickles written by
    release 1.4.0 name a module such as `libais._msg_types`, so that name is registered too.
    """
    module = sys.modules[package]
    for name in module.__all__:
        kind = getattr(module, name, None)  # the package defines some names later
        if not isinstance(kind, type) or not kind.__module__.startswith(f"{package}._"):
            continue
        if issubclass(kind, Exception | tuple | Enum) or "__dataclass_fields__" in vars(kind):
            _, service, file = kind.__module__.split(".")
            sys.modules[f"libais._{service}{file}"] = module
            kind.__module__ = package
