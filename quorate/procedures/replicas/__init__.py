"""Plans and runs partition reassignments and leader changes, using only Kafka's standard admin requests.

view, reading       what is known of a cluster, and how it is read
unlisted            whether a broker that the cluster does not list is running, fenced or unregistered
disks               what only a broker can tell: its replicas, their sizes, its cordon
plan, planner/      choose the moves; `checks` says what forbids one
goals               a drain, a replication factor or a balance, as the engine sees them
racks               refuses incomplete rack information, and warns of unused or small racks
planning            plans on a running cluster, within the `limits` of the confirmed plan
fit, fit_reading    whether the copies fit on the receivers' disks
lagging             the replicas that are catching up, and will take more space
band, size_balance  the fills that a rebalance by size aims at, and who misses them; `size_reading` measures that
progress            the remaining bytes and time
log_dirs            compares the log directories of a plan file with those of the brokers
run                 the engine: moves one batch after the other, resumes and cancels
requests            starts and cancels reassignments
permissions         the permissions that the principal lacks for a plan
state               the file that says what the engine has changed and not yet undone
throttle            the engine's throttles, beside those of others
leftover_throttles  the throttle of a reassignment from a file, and those that remain after it
remaining_replicas  asks a drained broker what it still holds
reorder             changes the replica order without copying data
rejections          what the controller would reject in a reassignment file
marking             sets and lifts the broker marks of a drain or a demotion
demotion            moves leadership off brokers and back, with `demotion_plan` and `demotion_file`
log_comparison      ranks the logs of a partition, with `replica_queries` and `epoch_search`
longest_log         the unclean election of the best one
"""
