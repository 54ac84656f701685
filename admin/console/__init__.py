"""`quorate console`: the history of a metadata log in memory, and the answers that its page asks for."""
