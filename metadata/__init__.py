"""The cluster's metadata: its records, its image, configs, ACLs, and Kafka's protocol."""
