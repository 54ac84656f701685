"""Disk access outside the event loop, and the monitoring of flush latency and free space."""
