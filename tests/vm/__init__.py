"""Tests in virtual machines, for what needs a kernel of its own: see tests/vm/README.md."""
