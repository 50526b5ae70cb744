module skerry.internal/deploy/tools/dashboards

go 1.27.5

require github.com/grafana/grafana-foundation-sdk/go v0.0.22
