"""Moving an Apache Kafka cluster off ZooKeeper offline: the logic of `quorate migrate offline`.

    inspect   each broker host   log directories            -> inventory
    convert   once               znodes and inventories     -> manifest and backup
    prepare   each broker host   manifest                   -> identity files, a KRaft server.properties
    verify    once               manifest and new cluster   -> differences
    undelete  each broker host   if retention has differed  -> the segments that it has removed
    repair    each broker host   after an early start       -> the replicas that it has emptied
    revert    the rollback

`formats` has the manifest, `repairs/` restores messages after a mistake, and `disks/kafka_disks/` reads the disks.
No step writes to a segment, and every step can be repeated.
"""
