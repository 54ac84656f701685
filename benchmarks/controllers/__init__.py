"""The same work on Kafka and Quorate controllers, through the wire protocol only. `phases` has the method."""
