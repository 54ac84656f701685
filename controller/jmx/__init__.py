"""Serves a controller's metrics under the names that the Prometheus JMX exporter gives to Kafka's MBeans.

`mbeans` has the table of MBeans and reads their values. `rule_file` reads the operator's rules, whose Java syntax
`patterns` translates, and `exporter` applies them. A controller without a rule file imports none of this.

As with the exporter, the metrics are also served at / and /metrics/, and /-/healthy is the same as /livez.
"""
