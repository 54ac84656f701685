"""Implements the lab, an interactive course on consensus in the browser. Its Raft lessons run `quorate.sim`."""
