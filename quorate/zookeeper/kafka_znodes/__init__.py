"""Kafka's metadata in ZooKeeper: paths and formats of znodes, a reader and a writer (pure).

`paths`, `topics`, `configs`, `secrets`, `security`, `nodes` and `admin_nodes` handle single znodes. `reader` converts a
tree to records, `writer` a delta to writes, `reconcile` an image to writes. Formats are those of Kafka 3.9
(`kafka.zk.ZkData`); older versions are read. Invalid data raises a `ZnodeFormatError`.
"""
