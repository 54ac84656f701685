"""The shipped systemd units under a real systemd, by the commands that the manual prints.

`pages.py` reads those commands and keeps a list of each deviation from them. `cluster.py` deploys and upgrades three
controllers, and `take_over.py` replaces a Kafka controller. `shell.py` types into the guest, where
`workstation.py` speeds up the commands. `wheels.py` builds what the guest installs.
"""
