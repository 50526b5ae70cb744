package imagestore

import (
	"encoding/json"
	"math"
	"time"

	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// healthConfig is Docker's form of a HEALTHCHECK.
type healthConfig struct {
	Test                                          []string      `json:",omitempty"`
	Interval, Timeout, StartPeriod, StartInterval time.Duration `json:",omitempty"`
	Retries                                       int64         `json:",omitempty"`
}

// UnmarshalJSON ignores a malformed value, for the reason that stringList does.
func (h *healthConfig) UnmarshalJSON(data []byte) error {
	type plain healthConfig
	if json.Unmarshal(data, (*plain)(h)) != nil {
		*h = healthConfig{}
	}
	return nil
}

func (h *healthConfig) message() *skerryv1.HealthCheck {
	if h == nil {
		return nil
	}
	ms := instancerecord.Milliseconds
	return &skerryv1.HealthCheck{Test: h.Test, IntervalMs: ms(h.Interval), TimeoutMs: ms(h.Timeout), StartPeriodMs: ms(h.StartPeriod),
		StartIntervalMs: ms(h.StartInterval), Retries: uint32(min(max(h.Retries, 0), math.MaxUint32))}
}

func healthConfigOf(c *skerryv1.HealthCheck) *healthConfig {
	if c == nil {
		return nil
	}
	duration := func(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }
	return &healthConfig{Test: c.Test, Interval: duration(c.IntervalMs), Timeout: duration(c.TimeoutMs), StartPeriod: duration(c.StartPeriodMs),
		StartInterval: duration(c.StartIntervalMs), Retries: int64(c.Retries)}
}
