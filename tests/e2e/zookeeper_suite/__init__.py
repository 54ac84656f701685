"""Apache ZooKeeper's own tests, from its published jars, on Quorate's members.

The command has the requirements, options and rules of `tests.e2e.kafka_suites`, and takes about a quarter of an hour.
`classes.txt` selects the tests. A new reason in `expectations.toml` also goes into docs/testing.md.

Each method gets its own copy of ZooKeeper's classes and system properties. No test method is changed, but a Java
adapter, the shim, changes their setup:

- It starts a member wherever a helper starts a server, with the JVM's system properties as keys, and kills it where the
  helper stops the server.
- It skips the helpers' checks of JMX beans, and asks over the wire whether a watch exists.
- Four methods set a property while their server runs; the member gets it at its start. A JAAS configuration in memory
  is written to a file, and `AuthTest` runs without its Java provider.
- Where a test triggers the check for empty containers and waits for a deletion, the shim waits for the member's own
  check instead.
- `QuorumSSLTest` starts two servers of three, so the shim adds a third member for the first start. Its keys have 2,048
  bits instead of 4,096.
- The jar lacks the stores for TLS, so `keytool` makes new ones.
"""
