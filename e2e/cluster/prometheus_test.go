package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"skerry.internal/e2e/internal/promtest"
)

// newProm starts a Prometheus that scrapes the cluster each second, with the shipped rules.
func (b *testbed) newProm() *promtest.Server {
	b.t.Helper()
	file := filepath.Join(b.t.TempDir(), "prometheus.yml")
	if err := os.WriteFile(file, []byte(b.scrapeConfig()), 0o600); err != nil {
		b.t.Fatal(err)
	}
	return promtest.Run(b.t, file)
}

// scrapeConfig has static targets, as earlier releases shipped them.
func (b *testbed) scrapeConfig() string {
	b.t.Helper()
	rules, err := filepath.Abs("../../deploy/prometheus/rules/skerry.yml")
	if err != nil {
		b.t.Fatal(err)
	}
	text := "global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}\nrule_files: [" + strconv.Quote(rules) + "]\nscrape_configs:\n"
	for _, role := range []string{"coordinator", "runner"} {
		var targets []string
		for _, n := range b.Nodes {
			if n.Role == role {
				targets = append(targets, strconv.Quote(strings.TrimPrefix(n.MetricsURL, "http://")))
			}
		}
		text += fmt.Sprintf("  - job_name: skerry-%s\n    static_configs: [{labels: {cluster: test}, targets: [%s]}]\n", role, strings.Join(targets, ", "))
	}
	return text
}
