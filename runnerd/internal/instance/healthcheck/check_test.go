package healthcheck

import (
	"fmt"
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestMerge(t *testing.T) {
	type check = skerryv1.HealthCheck
	image := &skerryv1.ImageConfig{Shell: []string{"bash", "-ec"},
		HealthCheck: &check{Test: []string{Shell, "up"}, IntervalMs: 1, TimeoutMs: 2, StartPeriodMs: 3, StartIntervalMs: 4, Retries: 5}}
	for _, c := range []struct {
		own   *check
		image *skerryv1.ImageConfig
		want  string
	}{
		{nil, image, "&{[bash -ec up] 1ms 2ms 3ms 4ms 5}"},
		{&check{IntervalMs: 6, TimeoutMs: 7, StartPeriodMs: 8, StartIntervalMs: 9, Retries: 1}, image, "&{[bash -ec up] 6ms 7ms 8ms 9ms 1}"},
		{&check{Test: []string{Exec, "a", "b"}}, image, "&{[a b] 1ms 2ms 3ms 4ms 5}"},
		{&check{Test: []string{Shell, "a"}}, nil, "&{[/bin/sh -c a] 30s 30s 0s 5s 3}"},
		{&check{Test: []string{None}}, image, "<nil>"},
		{&check{Retries: 1}, nil, "<nil>"},
		{nil, &skerryv1.ImageConfig{HealthCheck: &check{Test: []string{"HTTP", "/"}}}, "<nil>"},
	} {
		if got := fmt.Sprint(Merge(c.own, c.image)); got != c.want {
			t.Errorf("%v: got %s, want %s", c.own, got, c.want)
		}
	}
}

func TestStatesAndTiming(t *testing.T) {
	c := &Check{Interval: 3 * time.Second, StartPeriod: 10 * time.Second, StartInterval: 4 * time.Second, Retries: 2}
	for codes, want := range map[string]string{
		"11110": "4s starting 0, 8s starting 0, 12s starting 1, 15s unhealthy 2, 18s healthy 0, ",
		"01011": "4s healthy 0, 7s healthy 1, 10s healthy 0, 13s healthy 1, 16s unhealthy 2, ",
	} {
		health, age, got := &skerryv1.InstanceHealth{State: "starting"}, time.Duration(0), ""
		for _, code := range codes {
			age += c.Delay(health, age)
			health = c.Next(health, age, Result{Code: int(code - '0')})
			got += fmt.Sprintf("%v %s %d, ", age, health.State, health.Failures)
		}
		if got != want {
			t.Errorf("%s: got %s", codes, got)
		}
	}
	if d := (&Check{Interval: time.Millisecond}).Delay(nil, 0); d != minInterval {
		t.Errorf("the shortest interval is %v", d)
	}
}
