"""Kerberos authentication for ensemble members, controllers, brokers and their clients.

sasl.py          the messages of an authentication, on both sides; read it first
library.py       tickets and keytabs, through the optional package gssapi
renewal.py       keeps a client's tickets fresh, so that no authentication waits for a renewal
selection.py     which ticket cache, keytab and realm Kafka's settings select
quorum_port.py   the same authentication in Kafka's protocol, which members speak to each other
nodes.py         sets that up from the settings of a controller or a broker

`kerberos_names`, beside this package, maps a principal to its user.
"""
