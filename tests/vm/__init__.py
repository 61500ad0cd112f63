"""Tests in virtual machines, for what needs a kernel of its own: see docs/internals/vm-lab.md."""
