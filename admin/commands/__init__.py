"""A module or package for each group of commands, with the logic that only this group needs."""
