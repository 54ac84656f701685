global:
  scrape_interval: 15s
  evaluation_interval: 15s

# In a mixed quorum, these alerts work only while a Quorate controller runs. When all of those are down and Kafka has the
# majority, they give just a warning. It becomes critical after a week, or after a day without any scrape target.
rule_files:
  - alerts.yml

# One job for each cluster. The alerts expect its name to begin with "quorate",
# and with "quorate-ensemble" for a ZooKeeper ensemble.
scrape_configs:
  - job_name: quorate
    static_configs:
      - targets: ["controller-1:9464", "controller-2:9464", "controller-3:9464", "broker-1:9464"]
    # On Kubernetes, in place of static_configs:
    # dns_sd_configs:
    #   - names: [_metrics._tcp.quorate-peers.NAMESPACE.svc.cluster.local]

  # - job_name: quorate-ensemble
  #   static_configs:
  #     - targets: ["zk1:7000", "zk2:7000", "zk3:7000"]
  # On Kubernetes the name is _metrics._tcp.quorate-ensemble-peers.NAMESPACE.svc.cluster.local.

  # The alerts on backups need the node exporters of the hosts with a timer, or kube-state-metrics on Kubernetes.
  # - job_name: node
  #   static_configs:
  #     - targets: ["controller-1:9100"]
