"""Seeds and planted bugs for the simulator in `quorate/sim`. `python -m tests.sim --seed N` replays one world.

`--kind` selects the clusters, and the default is `any`:

any        half `bare`, half `whole`; one in ten has a single voter
bare       the core over a small state machine; `plain`: honest disks and clocks; `single`: one voter
narrow     `bare`, on links so slow that a response outlasts the timeouts
whole      controllers, brokers and clients
changing   an operator changes the voters all the time
moving     addresses change, disks are copied, a second quorum has the same cluster id
eligible   eligible leader replicas
ensemble   the members of a ZooKeeper ensemble, and their clients; every third seed is one of `overload`
overload   the same with costs, greedy clients, slow links and rare pings; even seeds have no faults
failover   whole clusters with early fencing: brokers are killed, lose their connections, or lose power together;
           firewalls block probes, and proxies restart. Without other faults, a killed broker must be fenced
           within 500 ms
minority   any of these, and then one fault that lasts: a one-way firewall, a low disk or slow name lookups. The healthy
           majority must serve meanwhile
mixed      `whole`, with controllers and brokers that imitate Kafka, using Quorate's code
static     a static quorum whose voters change between Kafka and Quorate, and lose their disks
drift      voters with random configurations. After each rolling change, lost voter, low disk or denied request, a
           controller must become active within 20 s, or 60 s if links are cut
bootstrap  controllers that start on empty disks, with interrupted file operations and wiped disks. There must never be
           two quorums
first-start
           the same with controller.quorum.voters: a playbook formats the disks, again and again, and voters come late
           or change. No quorum may be created while a listed voter is intact
damage     `bare`, with flipped bits before and after the voters' newest snapshots, which the real log recovery reads
steady     no faults at brokers, so none may be fenced

In half of the seeds of `any`, `mixed` and `static`, an operator moves the leader. The seeds in `seeds.txt` run
`--without move-leader`.

Seeds restore old disks, except those of voters, because Raft does not survive that (`test_changes.py`).
`strict_broker.py` fails on any response that would crash Kafka's broker.
"""
