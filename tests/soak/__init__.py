"""The soak test looks for resources that keep growing under a long load.

Clients keep replacing topics and znodes and resetting connections, while some nodes restart. The first 40,000 writes
are a warm-up. After it, the run fails if a directory exceeds 56 MiB, or if a process grows beyond noise, and by more
than 4 MiB, 6 open files or 2 threads an hour.
"""
