"""Keeps a misconfigured voter from disrupting the cluster: decides when it declines the quorum's leadership, and which
endpoints it publishes in the voter set.

drift.py        compares its configuration with those of the other voters
lockouts.py     notices brokers that cannot reach it, whatever the cause
preference.py   combines both for Raft, which acts on them in `raft/core/safeguards/handover.py`
followers.py    tells the leader which other voters could take over, for `cluster ok-to-stop`
entry.py        keeps untested addresses out of its entry
entry_watch.py  applies those rules while it runs
probes.py       connects to brokers, and to this controller's own addresses
watch.py        runs the requests and probes

`broker_connections` records how the brokers are connected to the leader, and reports those that do not fetch.
`reconnection` compares their TLS handshakes with the voters' certificates. It takes its evidence from
`reconnection_watch`, and from `established_cas` which CAs need no proof.
`refused_stores` reports the voters that have refused to reload their files.
"""
