"""Recognizes the differences that `documented.py` accepts. `rule` defines a rule, and the other files hold them."""
