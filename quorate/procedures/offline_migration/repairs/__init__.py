"""Restores messages that were lost by a mistake during the migration. The brokers must be stopped.

`undeletion` is for segments that retention has removed. `early_start` is for a broker that ran in KRaft mode before
`prepare`: `damage` finds what that did to a broker, `replacement` writes its disks, and `exchange` reaches other hosts.
"""
