"""Apache Kafka's own integration tests, from its published jars, on Quorate's controllers.

The tests expect a controller inside their own JVM. A Java adapter, the shim, starts a Quorate process there instead,
and changes their setup in five ways:

- It replaces the tests' unreleased metadata.version 34 with 33, and a level below 21 with 21. A test of such a low
  level that then fails counts as not applicable. Static voters become initial controllers. The controller gets
  `min.insync.replicas=1`, so that it stores that default as Kafka does.
- It asks over the wire for what the harnesses read from the controller's objects. If the first listener needs
  authentication, it adds a plaintext listener for that.
- It drops Java principal builders, and the Java authorizer of the SCRAM tests, at the controller. With a dropped
  builder or the extra listener, the anonymous user is a super user.
- It skips the variants in combined mode, and splits Connect's combined nodes.
- It excuses a failed comparison of an error's text in the methods that `expectations.toml` lists for that. Their checks
  of exception classes and error codes still apply.

`parts/` selects the tests. Read a class before you add it, and leave out what connects to other hosts or fixed ports.
Run `--control` before you excuse a method in `expectations.toml`.

Kafka's tests have fixed timeouts and some races, so `tests.full` passes `--tries 3`. The summary names each method that
needed more than one. `kills` gets one try, because it looks for races. So does any method in which a controller exits
or logs a traceback.
"""
