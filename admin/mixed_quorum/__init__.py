"""Checks a controller before it joins a mixed quorum: a Quorate controller among Kafka controllers, or the reverse."""
