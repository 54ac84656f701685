"""The client of a ZooKeeper ensemble: `interface.ZooKeeper` for trio, on kazoo.

session.py            connects, and makes the calls; read it first
queue_client.py       the client of locks and elections
own_ensemble.py       tells the client's ensemble from another one
ensemble_guard.py     keeps kazoo with the client's ensemble
connect_settings.py   the settings of a connection, from Kafka's configs
tls_settings.py       those of TLS, in the form in which a node renews certificates
server_addresses.py   looks up the servers
kazoo_changes.py      what is changed in kazoo
kazoo_sockets.py      the sockets of kazoo's thread
handover.py           from that thread to the event loop
kazoo_errors.py       converts kazoo's exceptions
kerberos_authentication.py     Kerberos authentication
multi_read.py         many reads in one request
"""
