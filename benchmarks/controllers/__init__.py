"""The same work on Kafka controllers and Quorate's, through the wire protocol only. `phases` has the method."""
