global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

# One job for each cluster. The alerts expect its name to begin with "quorate".
scrape_configs:
  - job_name: quorate
    static_configs:
      - targets: ["controller-1:9464", "controller-2:9464", "controller-3:9464", "broker-1:9464"]
    # On Kubernetes, in place of static_configs:
    # dns_sd_configs:
    #   - names: [_metrics._tcp.quorate-peers.NAMESPACE.svc.cluster.local]
