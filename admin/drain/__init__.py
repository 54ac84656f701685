"""Moving all replicas off brokers, with the requests that every Kafka cluster serves.

plan       chooses a new broker for each replica
requests   reads the cluster, and starts and cancels reassignments
state      the file that says what a drain has changed and not yet undone
throttle   sets and removes replication throttles, beside those of others
run        moves one batch after the other, and resumes or cancels an interrupted drain
"""
