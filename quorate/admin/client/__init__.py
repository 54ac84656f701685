"""The admin client behind the commands: sends requests to a running cluster to read its brokers, partitions and
quorum health, change voters, elect partition leaders, and predict what a command would destroy.
"""
