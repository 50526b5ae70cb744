package main

import (
	"fmt"
	"strings"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/cog/variants"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/table"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
)

// expand replaces the abbreviations that queries use.
var expand = strings.NewReplacer(
	"CLUSTER", `cluster="$cluster"`,
	"COORDINATORS", `cluster="$cluster", instance=~"$coordinator"`,
	"RUNNERS", `cluster="$cluster", instance=~"$runner"`,
	"DAEMONS", `cluster="$cluster", job=~"skerry-.*"`,
	"[RATE]", "[$__rate_interval]")

type query struct{ expr, legend string }

// quantiles are the median and the 99th percentile of a histogram.
func quantiles(metric, selector string) []query {
	format := "histogram_quantile(%s, sum by (le) (rate(" + metric + "_bucket{" + selector + "}[RATE])))"
	return []query{{fmt.Sprintf(format, "0.5"), "p50"}, {fmt.Sprintf(format, "0.99"), "p99"}}
}

// kind is how a panel looks. Six numbers, or three of the others, fill a line.
type kind int

const (
	graph kind = iota
	number
	list
)

type panel struct {
	kind               kind
	title, unit, about string
	queries            []query
}

func (p panel) targets() (targets []cog.Builder[variants.Dataquery]) {
	for i, q := range p.queries {
		t := prometheus.NewDataqueryBuilder().RefId(string(rune('A' + i))).Datasource(datasource).Expr(expand.Replace(q.expr)).LegendFormat(q.legend)
		switch p.kind {
		case graph:
			t.Range()
		case number:
			t.Instant()
		case list:
			t.Instant().Format(prometheus.PromQueryFormatTable)
		}
		targets = append(targets, t)
	}
	return targets
}

func (p panel) builder(id uint32) cog.Builder[dashboard.Panel] {
	switch p.kind {
	case number:
		return stat.NewPanelBuilder().Id(id).Title(p.title).Description(p.about).Unit(p.unit).Datasource(datasource).Targets(p.targets()).Span(4).Height(4).
			ColorMode(common.BigValueColorModeNone).GraphMode(common.BigValueGraphModeNone).TextMode(common.BigValueTextModeValueAndName).
			ReduceOptions(common.NewReduceDataOptionsBuilder().Calcs([]string{"lastNotNull"}))
	case list:
		return table.NewPanelBuilder().Id(id).Title(p.title).Description(p.about).Unit(p.unit).Datasource(datasource).Targets(p.targets()).Span(8).Height(8).
			WithTransformation(dashboard.DataTransformerConfig{Id: "organize", Options: map[string]any{"excludeByName": map[string]bool{"Time": true}}})
	}
	return timeseries.NewPanelBuilder().Id(id).Title(p.title).Description(p.about).Unit(p.unit).Datasource(datasource).Targets(p.targets()).Span(8).Height(8).
		AxisSoftMin(0).FillOpacity(10).Tooltip(common.NewVizTooltipOptionsBuilder().Mode(common.TooltipDisplayModeMulti).Sort(common.SortOrderDescending)).
		Legend(common.NewVizLegendOptionsBuilder().ShowLegend(true).DisplayMode(common.LegendDisplayModeList).Placement(common.LegendPlacementBottom))
}
