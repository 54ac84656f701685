"""Power cuts during the commands that rewrite a directory.

The host prepares a case's files, and the guest runs the real command line on them. For each replayed disk, the host
then requires that:

- the files are the whole old state, the whole new state, or a state on which no node starts;
- they are the new state if the command has exited;
- repeating the command leads to the new state, with the owners and modes of an uninterrupted run.

`cases.py` has these rules, and `quorate_cases.py`, `kafka_cases.py` and `migration_cases.py` say what each command's
states are. Whether a Quorate node starts is decided by the code that opens its directory. Whether Kafka starts is
decided by rules from its source (`kafka_start.py`), which a real controller confirms for each kind of directory that a
take-over or hand-back leaves.

All directories of a case are on one file system, whose journal keeps their changes in order. The simulated crashes in
`tests/disks/` also lose the changes of one directory alone.
"""
