"""The CPU time of the active controller under the loads that brokers produce."""
