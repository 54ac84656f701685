"""Contains the lab's lessons on consensus, one per module. `menu.py` lists them in order."""
