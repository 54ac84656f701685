"""A node's metrics and health probes, and the HTTP endpoint that serves them.

`families` defines the types, the `*_metrics` modules read the values that controllers and brokers share, `page` formats
them and `endpoint` serves them. The metrics of one role are in `controller.metrics` and `broker.metrics`. Values are
read at each scrape. docs/metrics.md is generated from the declarations.
"""
