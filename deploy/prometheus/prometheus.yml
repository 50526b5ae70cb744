# Discovers and scrapes all of Skerry's daemons, including pilots. docs/operate/monitoring.md says more.
# 1. Copy this file and rules/ to /etc/prometheus/.
# 2. Put skerry.token (skerry token create --metrics prometheus) and cluster-ca.crt beside it.
# 3. Replace head:7420, head2:7420 and head3:7420 with the addresses of your coordinators.
#    With one coordinator, delete the lines of head2 and head3.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rules/skerry.yml

# alerting:
#   alertmanagers:
#     - static_configs: [{targets: ["127.0.0.1:9093"]}]

# The rules and dashboards expect these names of jobs, and the label cluster.
scrape_configs:
  - job_name: skerry-coordinator
    authorization: &token {type: Bearer, credentials_file: skerry.token}
    tls_config: &trust {ca_file: cluster-ca.crt}
    http_sd_configs:
      - {url: 'https://head:7420/metrics/discovery/coordinators', authorization: *token, tls_config: *trust, refresh_interval: 15s}
      - {url: 'https://head2:7420/metrics/discovery/coordinators', authorization: *token, tls_config: *trust, refresh_interval: 15s}
      - {url: 'https://head3:7420/metrics/discovery/coordinators', authorization: *token, tls_config: *trust, refresh_interval: 15s}
    relabel_configs: &relabel
      - {target_label: cluster, replacement: main}
      # A relayed target is read at the address where it was discovered.
      - {source_labels: [__meta_skerry_relayed, __meta_url], regex: "true;(https?)://.*", target_label: __scheme__}
      - {source_labels: [__meta_skerry_relayed, __meta_url], regex: "true;https?://([^/]+)/.*", target_label: __address__}
      # In a cluster, it is read at the leader's instead. All URLs then give the same targets, which Prometheus merges.
      - {source_labels: [__meta_skerry_leader_address], regex: "(.+)", target_label: __address__}
      # Prometheus keeps the last targets of a URL that is down. This label keeps their "up" apart from the new leader's.
      - {source_labels: [__meta_skerry_leader], target_label: scraped_via}

  - job_name: skerry-runner
    authorization: *token
    tls_config: *trust
    http_sd_configs:
      - {url: 'https://head:7420/metrics/discovery/runners', authorization: *token, tls_config: *trust, refresh_interval: 15s}
      - {url: 'https://head2:7420/metrics/discovery/runners', authorization: *token, tls_config: *trust, refresh_interval: 15s}
      - {url: 'https://head3:7420/metrics/discovery/runners', authorization: *token, tls_config: *trust, refresh_interval: 15s}
    relabel_configs: *relabel
    metric_relabel_configs:
      # A runner's own series are the same through any coordinator, so it never counts twice.
      - {action: labeldrop, regex: scraped_via}
