"""Measures what one program's heaviest permitted work does to the other programs on three nodes."""
