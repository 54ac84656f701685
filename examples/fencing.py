"""A store that checks fencing tokens, and a program that holds a lock. See docs/coordination.md.

python fencing.py HOSTS DATABASE
"""

import contextlib
import sqlite3
import sys

import quorate


class Store:
    """Stands for any resource outside ZooKeeper. One row is fenced, and one is not."""

    def __init__(self, path):
        self.path = path
        self._execute("CREATE TABLE IF NOT EXISTS reports (name TEXT PRIMARY KEY, text TEXT, token INTEGER)")
        self._execute("INSERT OR IGNORE INTO reports VALUES ('fenced', '', 0), ('unfenced', '', 0)")

    def write_fenced(self, text, token):
        """Whether it was accepted. The comparison and the write are one atomic step."""
        update = "UPDATE reports SET text = ?, token = ? WHERE name = 'fenced' AND token <= ?"
        return self._execute(update, text, token, token) == 1

    def write_unfenced(self, text):
        self._execute("UPDATE reports SET text = ? WHERE name = 'unfenced'", text)

    def read(self):
        with contextlib.closing(sqlite3.connect(self.path)) as database:
            return dict(database.execute("SELECT name, text FROM reports"))

    def _execute(self, statement, *values):
        with contextlib.closing(sqlite3.connect(self.path)) as database, database:
            return database.execute(statement, values).rowcount


def main(hosts, database):
    store = Store(database)
    with quorate.Coordinator(hosts, session_timeout=8, timeout=60) as coordinator:
        try:
            with coordinator.lock("/locks/report") as tenure:
                tenure.check()
                sys.stdout.write(f"{tenure.token}\n")
                sys.stdout.flush()

                text = input()  # a pause can come here, or after any other check
                store.write_unfenced(text)
                sys.stdout.write("accepted\n" if store.write_fenced(text, tenure.token) else "refused\n")
        except quorate.LockLost:
            sys.stdout.write("the lock was lost\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
