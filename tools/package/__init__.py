"""Quorate: a Kafka-KRaft-style metadata controller quorum.

PYTEST_DONT_REWRITE: otherwise pytest, which loads our plugin, warns if this package was imported before it started.
"""

__version__ = "0.4.0"
