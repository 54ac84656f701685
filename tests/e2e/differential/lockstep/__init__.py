"""One log, two deciders: Kafka's controller classes and the stepped controller decide each step from the same state.

Both then continue from one side's records. So no partition drops out of the comparison, and each controller meets
states that only the other one writes.

history, broker_steps, operator_steps   what a seed draws
cluster                                 the brokers' processes and disks
oracle, Oracle.java, stepped            the two deciders
pair, decision, marks                   one step: the question, the comparison, and whose records count
tally, planted                          what a run has found, and whether it can fail
"""
