//go:build bench

package admin

import (
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
)

// TestMeasureLiveLog times a line from the command's write to the console's event.
func TestMeasureLiveLog(t *testing.T) {
	d := devtest.New(t)
	ann, token := d.Agent("ann")
	v := d.Visitor(t, token)
	events := events(v, ann.Start(t, `sleep 1; for i in {1..100}; do printf '%s\n' ${EPOCHREALTIME/./}; sleep 0.05; done`, nil).Id)
	stamps := regexp.MustCompile(`\d{16}`)
	var delays []time.Duration
	for newest := int64(0); events.Scan(); {
		for _, stamp := range stamps.FindAllString(events.Text(), -1) {
			if written, _ := strconv.ParseInt(stamp, 10, 64); written > newest {
				newest, delays = written, append(delays, time.Since(time.UnixMicro(written)))
			}
		}
	}
	if slices.Sort(delays); len(delays) != 100 {
		t.Fatalf("%d lines arrived", len(delays))
	}
	t.Logf("live log latency: p50 %v, longest %v (budget 300 ms)", delays[50], delays[99])
}
