"""Simulates mixed quorums, in which some controllers and all brokers behave like Apache Kafka's
(docs/mixed-quorum.md).

They run Quorate's code, with the differences that Quorate's nodes must cope with. `network` has those of the protocol,
`controllers` those of a leader, and `safety_checks` what Quorate's nodes must never do to them.
"""
