"""Apache Kafka's controller replays logs that Quorate wrote. Its replay is stricter than that of a broker."""
