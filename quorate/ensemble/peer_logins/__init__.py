"""SASL authentication between members, over Kafka's protocol, configured by ZooKeeper's keys `quorum.auth.*`.

Every member connects to every other one, so each has both of ZooKeeper's roles. As a *learner* it authenticates to its
peers, and as a *server* it authenticates them. Both mechanisms also prove the server to the learner. That matters,
because a vote and the leader's records arrive as responses.

settings.py   who this member is, and whom it admits
port.py       what a connection to the quorum port goes through before its first request
"""
