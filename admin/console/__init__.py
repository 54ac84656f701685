"""`quorate console`: the history of a metadata log in memory, and the views that its page requests."""
