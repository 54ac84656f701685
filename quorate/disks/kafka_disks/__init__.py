"""Reads the log directories of Kafka brokers, for the offline migration and for recovery, and formats new ones.

log_dirs.py           server.properties and the log directories; read it first
meta_properties.py    whose log directory it is
segments.py           the files of one replica
coordinator_logs.py   the records of consumer groups and transactions
journal.py            what an offline migration has noted in a log directory
effective.py          the settings that a broker really ran with
host_blockers.py      what is wrong on a host, with its remedy
inspection.py         makes an inventory of all replicas
inventory.py          that inventory; `checked_files.py` and `typed_json.py` store it
kafka_storage.py      formats log directories, with `kafka_broker_files.py`; only these two write to them
"""
