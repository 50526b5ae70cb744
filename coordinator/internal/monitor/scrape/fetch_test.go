package scrape

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"skerry.internal/internal/telemetry/exposition"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// runner responds in process.
type runner struct{ http.Handler }

func (r runner) Do(req *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	r.ServeHTTP(w, req)
	return w.Result(), nil
}

func current(text string) runner {
	return runner{http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) })}
}

func released(text string) runner {
	const path = rpc.DaemonControlServiceReportDaemonProcedure
	mux := http.NewServeMux()
	mux.Handle(path, connect.NewUnaryHandler(path, func(context.Context, *connect.Request[skerryv1.ReportDaemonRequest]) (*connect.Response[skerryv1.ReportDaemonResponse], error) {
		return connect.NewResponse(&skerryv1.ReportDaemonResponse{Files: map[string]string{"metrics.txt": text, "log.txt": "private"}}), nil
	}))
	return runner{mux}
}

func TestOnlyARunnersOwnMetricsPass(t *testing.T) {
	const sent = "up 1\nskerry_raft_leader 1\nskerry_coordinator_runners 9\n" + pilotInfo + " 1\nskerry_runner_slots 2 1000\n"
	for _, r := range []runner{current(sent), released(sent)} {
		families, err := fetch(t.Context(), r, exposition.CurrentPath)
		if got := textOf(t, families); err != nil || got != "# TYPE skerry_runner_slots untyped\nskerry_runner_slots 2\n" {
			t.Errorf("%q, %v", got, err)
		}
	}
}

func TestBadMetricsAreRefused(t *testing.T) {
	for want, r := range map[string]runner{
		"limit of 2097152 bytes": current(strings.Repeat("# padding\n", maxBytes)),
		"reach the limit":        released(strings.Repeat("# padding\n", maxBytes/9)[:maxBytes]),
		"larger than":            released(strings.Repeat("#", maxDiagnostics)),
		"20001 series":           current(counters("", maxSeries+1)),
		"line 1":                 current("<html>\n"),
		"collected before":       current("skerry_n 1\nskerry_n 2\n"),
		"value NaN":              current("# TYPE skerry_n counter\nskerry_n NaN\n"),
		"value -1":               current("# TYPE skerry_n counter\nskerry_n -1\n"),
		"value +Inf":             current("# TYPE skerry_n counter\nskerry_n +Inf\n"),
		"incomplete":             released("skerry_n 1\n\n# incomplete: broken\n"),
		"upgrade it":             {http.NotFoundHandler()},
		"status 500":             {http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })},
	} {
		families, err := fetch(t.Context(), r, exposition.CurrentPath)
		if err == nil {
			_, err = newReading("", families)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestARunnerRepeatsWhatItLastSent(t *testing.T) {
	registry, counter := prometheus.NewRegistry(), prometheus.NewCounter(prometheus.CounterOpts{Name: "skerry_n"})
	registry.MustRegister(counter)
	r := runner{exposition.OnLink(registry, http.NotFoundHandler())}
	for _, step := range [][2]string{{exposition.PreviousPath, ""}, {exposition.CurrentPath, "skerry_n 2\n"}, {exposition.PreviousPath, "skerry_n 2\n"}, {exposition.CurrentPath, "skerry_n 4\n"}} {
		counter.Inc()
		families, err := fetch(t.Context(), r, step[0])
		if _, got, _ := strings.Cut(textOf(t, families), "counter\n"); err != nil || got != step[1] {
			t.Errorf("%s: %q, %v, want %q", step[0], got, err, step[1])
		}
	}
}

func FuzzMetricsOfAPilot(f *testing.F) {
	f.Add(histogram("1"), counters("", 2))
	f.Add(histogram("1"), "# TYPE skerry_s summary\nskerry_s{quantile=\"1\"} 1\n")
	f.Fuzz(func(t *testing.T, first, second string) {
		s := sums{}
		for _, text := range []string{first, second} {
			families, err := parse([]byte(text))
			if err != nil {
				return
			}
			r, err := newReading("", families)
			if err != nil {
				return
			}
			s.add(r, map[string]count{}, time.Now())
			for _, family := range append(families, s.show("a", time.Now())...) {
				if _, err := expfmt.MetricFamilyToText(io.Discard, family); err != nil {
					t.Error(err)
				}
			}
		}
	})
}
