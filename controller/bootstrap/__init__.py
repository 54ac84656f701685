"""Automatic quorum bootstrap: a controller with a list of voters and no log queries its peers, and then creates
a quorum or joins one (shell). `raft.bootstrap` makes the decision.

startup    the rounds of queries, until the directory is formatted
release    keeps a new quorum from getting another release than its controllers name
queries    DescribeBootstrap: asks one address, and converts reports to and from their wire form
service    the request handler of a controller that is still waiting
status     the warnings of `quorum status` about a second bootstrap
"""
