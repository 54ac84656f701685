"""Runs the JUnit tests of another project on Quorate: what `kafka_suites` and `zookeeper_suite` share."""
