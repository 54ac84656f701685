"""Runs `metadata.raft.bootstrap` for a controller that has quorate.bootstrap.voters and no log yet (shell).

startup    the rounds of queries, until the directory is formatted
queries    DescribeBootstrap: asks one address, and converts reports to and from their wire form
service    the request handler of a controller that is still waiting
status     the warnings of `quorum status` about a second bootstrap
"""
