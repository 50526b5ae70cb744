package prometheus

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/dashboardtest"
	"skerry.internal/internal/testkit/suitetest"
)

// The overview counts exactly the faults of the last 24 hourly scrapes, although coordinators
// restart, scrapes fail, and each series begins with its first fault.
func TestSpoiledInTheLastDay(t *testing.T) {
	_, err := exec.LookPath("promtool")
	suitetest.Require(t, "promtool, which make setup installs", err)
	expr := dashboardtest.Queries(t, "../grafana/skerry.json", "m")["Commands spoiled"][0].Expr
	text := "evaluation_interval: 1h\ntests:\n"
	for seed := range uint64(4) {
		series, seen := randomFaults(rand.New(rand.NewPCG(seed, 0)))
		text += fmt.Sprintf("  - name: seed %d\n    interval: 1h\n    input_series:\n%s    promql_expr_test:\n", seed, series)
		for hour := range hours {
			want := 0
			for _, n := range seen[max(0, hour-23) : hour+1] {
				want += n
			}
			text += fmt.Sprintf("      - {expr: %q, eval_time: %dh30m, exp_samples: [{labels: '{}', value: %d}]}\n", expr, hour, want)
		}
	}
	file := filepath.Join(t.TempDir(), "test.yml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v\n%.3000s", err, out)
	}
}

const hours = 72

// randomFaults returns the series of two coordinators, and how many faults each hour's scrape was the first to see.
func randomFaults(random *rand.Rand) (series string, seen [hours]int) {
	const format = "      - {series: 'skerry_coordinator_spoiled_total{cluster=\"m\", instance=%q, started=\"%d.%d\", kind=\"command\", cause=%q, runner=\"r\"}', values: '%s'}\n"
	for nanosecond, coordinator := range []string{"c1", "c2"} {
		series += fmt.Sprintf(format, coordinator, 0, nanosecond, "no_capacity", strings.Repeat("0 ", hours))
		for start := 0; start < hours; {
			end := min(hours, start+1+random.IntN(60))
			values, total, scraped := strings.Repeat("_ ", start), 0, 0
			for hour := start; hour < end; hour++ {
				total += max(0, random.IntN(9)-5)
				if total == 0 || random.IntN(5) == 0 {
					values += "_ "
					continue
				}
				values += fmt.Sprint(total, " ")
				seen[hour] += total - scraped
				scraped = total
			}
			series += fmt.Sprintf(format, coordinator, start, nanosecond, "reboot", values+"stale")
			start = end
		}
	}
	return series, seen
}
