"""The gain of each shortcut for speed: the shipped code and a plain variant take turns under the same load."""
