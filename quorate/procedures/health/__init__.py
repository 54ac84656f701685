"""Judges a running cluster. The rules are pure, and get what `ClusterReader` has seen together with its gaps.

    question            reads          rules
    is it healthy?      survey, risks  findings, causes, problems
    is a topic healthy? topic_scan     topic_health
    may these stop?     stop_survey    stop_rules
    is a broker back?   broker_wait    wait_rules

`lost_users` compares the brokers' SCRAM users with the cluster's, for the first and the last question.
`unstored_min_isr` finds a min.insync.replicas that the controller does not know, for the first.
`voter_lists` checks that each broker's list of controllers leads to a voter, for the first.
`old_brokers` finds the brokers that the cluster's metadata.version keeps from joining.
"""
