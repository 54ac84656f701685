"""Random steps of an operator, right and wrong, after which the verdicts of the commands must hold.

Three controllers with mutual TLS serve one or two brokers that never reload their files. The operator replaces
truststores and certificates, restarts single nodes, moves voters to other ports, edits the brokers' lists of
controllers, and damages old snapshots and segments. The checks are:

- Whenever `cluster health` passes, the leader is killed. Another must take over, and no broker may be fenced.
- Whenever `ok-to-stop` says yes, the node is restarted. The quorum must keep a leader, no other broker may be fenced,
  and the node must return, unless the operator has given it files that do not fit the other nodes'. That excuses no
  controller that had refused to reload its files.
- A correct sequence gets a yes for each stop, its trial of a leader succeeds, and health passes at its end.
- No node exits, refuses to start, or logs a bug.

    steps, generator    the steps as values, and a seed's history
    cluster             the nodes and their files; it observes the heartbeats and the fences
    checks              carries out the steps, and judges the verdicts
    one_process         runs the real controllers and command lines in one event loop
    simulated_time      a clock that skips all waiting, so that a history costs a few seconds
    run, planted_bugs   one history, and the bugs that the histories must find

The sockets, the handshakes and the files are real. On simulated time, the brokers are lightweight ones that register as
Kafka's do, and that look for a leader only in their lists. With --kafka they are Kafka's, and the time is real.
A seed fixes the steps, but not who wins an election. The nodes have their own loopback addresses, which needs Linux.

A fenced broker is only counted, as "left out", in two cases that the manual names: its list has only one voter, of
which health warns; or the leader started while another voter had a CA that the broker does not trust, and so takes that
CA as established. The histories have no topics, SASL, ACLs, expiring certificates or Kafka controllers.
"""
