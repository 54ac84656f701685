"""The same work on Kafka's controllers and Quorate's, through the wire protocol only. `phases` has the method."""
