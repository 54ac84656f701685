"""Early fencing of real brokers: across Kafka releases, security protocols, a mixed quorum and NAT."""
