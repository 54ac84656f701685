"""Values as text, and text as values: tables, records, settings, and the syntax of Kafka's tools."""
