"""A module or package for each group of commands: its options, its output, and the logic that only it needs.

Groups do not import each other. What they share is in `cli/terminal/` if it needs the terminal, and otherwise in
`admin/`, `disks/` or `procedures/`.
"""
