"""Recognizes the differences that docs/differences.md lists. `rule` defines a rule, and the other files hold them."""
