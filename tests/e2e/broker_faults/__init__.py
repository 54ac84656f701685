"""The randomized fault suite for Kafka brokers: `python -m tests.e2e.broker_faults --help`."""
