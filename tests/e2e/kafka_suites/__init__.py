"""Apache Kafka's own integration tests, from its published jars, on Quorate's controllers."""
