"""Builds what several parts of a release check use. Everything is cached below build/."""

import sys

from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package, this_release
from tests.harness import kubernetes
from tests.harness.released import PREVIOUS


def images():
    """Build what does not depend on the commit."""
    if reason := debian.missing():
        sys.exit(f"The release check {reason}")
    for kind in ("fresh", "postgresql", "patroni", "mariadb", "nginx", "redis"):
        print(debian.installed("12", kind))
    print(debian.installed(this_release(), "pcs"))
    print(debian.downloaded("12", "nginx", "python3-apt"))
    print(released_package(PREVIOUS))
    kubernetes.install()


def package():
    print(package_for("12"))


if __name__ == "__main__":
    {"images": images, "package": package}[sys.argv[1]]()
