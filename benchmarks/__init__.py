"""Benchmarks, run as `python -m benchmarks NAME`. They are never run as timed tests."""
