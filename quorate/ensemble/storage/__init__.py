"""Brings data that a member did not write itself into its directory, and guards the directory at each start.

Whatever its origin, such a tree becomes the first snapshot of a quorum of one, which the other members then join.
Read `conversion.py` first.

    conversion.py                                             writes that directory, and refuses a doubtful one
    source.py                                                 what the readers below return
    old_journal.py, old_format.py                             read the server of release 0.1, at a member's start
    apache_directory.py, apache_format.py, apache_replay.py   read Apache's version-2/, for `quorate zookeeper import`
    compression.py                                            unpacks Apache's snapshots
    new_ensemble.py                                           replaces a lost ensemble, for a restore or a recovery
    log_trace.py                                              notices that a member's dataLogDir is lost
    operations.py                                             describes a member's records for the tools that print logs
"""
