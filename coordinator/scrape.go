package coordinator

import (
	"context"
	"net/http"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/monitor/scrape"
	"skerry.internal/internal/telemetry/exposition"
)

// handleScrapes registers what Prometheus calls.
func handleScrapes(c *Coordinator, calls *http.ServeMux) {
	coordinators := scrape.Coordinators{Store: c.node, Gatherer: exposition.Of(c.metrics.registerer), Name: c.cfg.Name, Lone: c.node.Lone}
	calls.HandleFunc(rules.CoordinatorTargetsPath, coordinators.ServeTargets)
	calls.Handle(rules.CoordinatorMetricsPath, coordinators.Metrics())
	calls.HandleFunc(rules.RunnerTargetsPath, c.scrapes.ServeTargets)
	calls.HandleFunc(rules.RunnerMetricsPath, c.scrapes.ServeMetrics)
}

// collectLast takes the last records of a pilot, and then its last metrics.
func collectLast(c *Coordinator) func(context.Context, string) error {
	records := c.history.collectLast(c.collector)
	return func(ctx context.Context, pilot string) error {
		err := records(ctx, pilot)
		c.scrapes.CollectLast(ctx, pilot)
		return err
	}
}
