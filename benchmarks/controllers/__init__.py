"""The same work on Kafka and Quorate controllers, through the wire protocol only. `phases` has the method.

`--brokers 12 --sides quorate --guardrails --phases fence writes` measures the cost of 10,000 protected topics and a
broker that leads last. Guardrails add little.
"""
