"""The same admin operations with each client library: `python -m tests.e2e.clients.NAME BOOTSTRAP TOPIC`.

Each prints one JSON object. Each runs in its own process, because the libraries leave threads and sockets at exit.
"""
