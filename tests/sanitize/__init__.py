"""Tests the compiled modules with AddressSanitizer and UndefinedBehaviorSanitizer."""
