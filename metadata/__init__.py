"""The cluster's metadata: its records, its image, configs, ACLs, and Kafka's protocol.

The modules at the top have what all packages use, such as ids, errors, clocks and files.

records/   every record of the log, in Quorate's format and in Kafka's, and the feature levels
acls/      the ACL index, and the interface of an operator's authorizer
configs/   Kafka's config definitions
image/     the immutable state at one offset, and the delta that replays records on it
protocol/  Kafka's requests and responses, and their bytes
"""
