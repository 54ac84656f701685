"""Checks and safeguards for running beside Apache Kafka controllers: as a *standby*, which follows their log without
voting, or in a *mixed quorum*, which has both Kafka and Quorate voters.

findings.py             what the log rules out; read it first
compared_settings.py    the settings by which a controller of either kind decides
protections.py          which differences in them block
settings_check.py       their comparison, which the import and the migrations use too
denied_voters.py        notices that Kafka voters lack a permission here
peer_settings.py        asks the other controllers for their settings
peer_watch.py           applies these rules while the controller runs, and reports the result
voter_admission.py      whether a Kafka controller may become a voter now
standby.py              keeps a standby from being counted as a voter

`procedures/mixed_quorum/` applies the same rules before a controller joins. Kafka's record format is served by
`server/kafka_brokers/`, and followed by `server/kafka_controllers/`.
"""
