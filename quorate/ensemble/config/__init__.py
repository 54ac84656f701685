"""The configuration of a ZooKeeper server process, and how it is read from the zoo.cfg of Apache ZooKeeper.

member_config.py   the result: `MemberConfig`
zoo_cfg.py         reads the file, with the help of the modules below; read it first
member_keys.py     the server lines, myid and the quorum port
assumed_id.py      a container's id, before myid is written
client_keys.py     the client ports, session timeouts, authentication and limits
admin_keys.py      the AdminServer
sasl_keys.py       the JAAS file, and the keys of Kerberos
peer_sasl_keys.py  authentication between members, and their sections of that file
tls_keys.py        the keystores of both kinds of ports
jvm_flags.py       the system properties that zkServer.sh would pass
image_variables.py the variables of other container images, which get a warning
ignored_security.py  which of those properties and variables stop the start if they are not in effect
metrics_variable.py  the metrics address in the environment
key_reader.py      gives those modules the keys, and collects their problems and warnings
unused_keys.py     the keys of Apache ZooKeeper that are ignored or refused here, each with the reason
values.py          parses single values
"""
