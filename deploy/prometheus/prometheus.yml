# Scrapes Skerry's daemons. Copy this directory to /etc/prometheus/, or take over
# what is below scrape_configs and rule_files. docs/monitoring.md says more.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rules/skerry.yml

# alerting:
#   alertmanagers:
#     - static_configs: [{targets: ["127.0.0.1:9093"]}]

# The rules and the dashboard go by these names of jobs and by the label cluster,
# which the files of targets set. Prometheus reads those again when they change.
scrape_configs:
  - job_name: skerry-coordinator
    file_sd_configs:
      - files: [targets/coordinators.yml]
  - job_name: skerry-runner
    file_sd_configs:
      - files: [targets/runners.yml]
