"""Fuzz targets, one for each decoder of external input. tests.fuzz.target.Target describes their functions.
"""
