"""Brings messages back after a mishap of the migration. All of it runs on stopped brokers.

`undeletion` is for segments that retention has removed. `early_start` is for a broker that ran in KRaft mode before
`prepare`: `damage` finds what that did to a broker, `replacement` writes its disks, and `exchange` reaches other hosts.
"""
