"""One log, two deciders: Kafka's controller classes and the stepped controller decide each step from the same state.

Both then continue from one side's records. So no partition drops out of the comparison, and each controller meets
states that only the other one writes.

history, broker_steps, operator_steps   what a seed draws
cluster                                 the brokers' processes and disks
oracle, Oracle.java, stepped            the two deciders
pair, decision, marks                   one step: the question, the comparison, and whose records count
tally, planted                          what a run has found, and whether it can fail

An early fence must give the records of an expired session, and a `leads.last` mark must give Kafka's choice for some
order of the replicas. A documented difference counts only together with its effect. The comparison finds each of five
planted bugs. It does not judge whether a restarted broker may register before its session ends. The histories are far
more hostile than production.
"""
