"""The page of `quorate lab`: its site, its export, and its scripts."""
