"""The lessons, a file for each. `menu.py` lists the finished ones."""
