// Package dashboardtest reads the queries of the shipped dashboards.
package dashboardtest

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// Query is one query of a panel.
type Query struct{ Expr, LegendFormat string }

// Queries returns each panel's queries by its title, as Grafana sends them for all daemons of a cluster.
func Queries(t *testing.T, file, cluster string) map[string][]Query {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	variables := strings.NewReplacer("$__rate_interval", "1m", "$cluster", cluster, "$coordinator", ".*", "$runner", ".*")
	var board struct {
		Panels []struct {
			Title   string
			Targets []Query
		}
	}
	if err := json.Unmarshal([]byte(variables.Replace(string(text))), &board); err != nil {
		t.Fatal(err)
	}
	queries := map[string][]Query{}
	for _, panel := range board.Panels {
		queries[panel.Title] = panel.Targets
	}
	return queries
}
