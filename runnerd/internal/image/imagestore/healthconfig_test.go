package imagestore

import (
	"encoding/json"
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestDockersHealthCheck(t *testing.T) {
	for text, want := range map[string]*skerryv1.HealthCheck{
		`{"Test":["CMD","a"],"Interval":1000000,"Timeout":2000000,"StartPeriod":3000000,"StartInterval":4000000,"Retries":5}`: {
			Test: []string{"CMD", "a"}, IntervalMs: 1, TimeoutMs: 2, StartPeriodMs: 3, StartIntervalMs: 4, Retries: 5},
		`{"Interval":-1,"Timeout":1,"StartPeriod":9000000000000000000,"Retries":-1}`: {TimeoutMs: 1, StartPeriodMs: math.MaxUint32},
		`{"Test":["CMD","a"],"Interval":"5s"}`:                                       {},
		`null`:                                                                       nil,
	} {
		var read, written imageConfig
		must(t, json.Unmarshal([]byte(`{"StopSignal":"SIGINT","Healthcheck":`+text+`}`), &read))
		setConfig(&written, configOf(read))
		if got := configOf(written); got.StopSignal != "SIGINT" || !proto.Equal(got.HealthCheck, want) {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
