package compat

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/docstest"
)

// metricReference lists the metrics that have a series. If a new metric needs an
// event to get one, add that event to exercise.
func (c *cluster) metricReference(t *testing.T) {
	tables := "\n## coordinator\n\n" + metricTable(c.families(t, "c1")) +
		"\n## runnerd\n\n" + metricTable(append(c.families(t, "r1"), c.families(t, "r2")...))
	intro := readFile(t, "testdata/reference/metrics.md")
	for _, name := range regexp.MustCompile("`skerry_\\w+`").FindAllString(intro, -1) {
		if !strings.Contains(tables, name) {
			t.Errorf("the introduction names %s, which no daemon exports", name)
		}
	}
	docstest.Check(t, "metrics.md", intro+tables)
}

func metricTable(metrics []metric) string {
	var rows [][]string
	for _, m := range metrics {
		labels := slices.DeleteFunc(m.labels, func(label string) bool { return label == "le" })
		rows = append(rows, []string{"`" + m.name + "`", m.kind, strings.Join(labels, ", "), m.help})
	}
	slices.SortFunc(rows, slices.Compare)
	return docstest.Table([]string{"Name", "Type", "Labels", "Description"}, slices.CompactFunc(rows, slices.Equal))
}
