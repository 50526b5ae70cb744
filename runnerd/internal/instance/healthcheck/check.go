// Package healthcheck runs an instance's health check, with the timing and the states of Docker's HEALTHCHECK.
//
// A check is a session of the instance's init, like a file call, so it has no record and no log.
// Init kills it if the daemon ends.
package healthcheck

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The first word of a test.
const (
	Exec  = "CMD"
	Shell = "CMD-SHELL"
	None  = "NONE"
)

// minInterval limits what one instance's checks cost the daemon.
const minInterval = 50 * time.Millisecond

// Check has all defaults filled in. The journal stores it.
type Check struct {
	Argv          []string      `json:"argv"`
	Interval      time.Duration `json:"interval"`
	Timeout       time.Duration `json:"timeout"`
	StartPeriod   time.Duration `json:"start_period"`
	StartInterval time.Duration `json:"start_interval"`
	Retries       uint32        `json:"retries"`
}

// Merge fills in what own leaves to the image. It returns nil if there is nothing to run.
func Merge(own *skerryv1.HealthCheck, image *skerryv1.ImageConfig) *Check {
	base, test := image.GetHealthCheck(), own.GetTest()
	if len(test) == 0 {
		test = base.GetTest()
	}
	argv := command(test, image.GetShell())
	if argv == nil {
		return nil
	}
	first := func(ms ...uint32) time.Duration { return time.Duration(cmp.Or(ms...)) * time.Millisecond }
	return &Check{
		Argv:          argv,
		Interval:      first(own.GetIntervalMs(), base.GetIntervalMs(), 30_000),
		Timeout:       first(own.GetTimeoutMs(), base.GetTimeoutMs(), 30_000),
		StartPeriod:   first(own.GetStartPeriodMs(), base.GetStartPeriodMs()),
		StartInterval: first(own.GetStartIntervalMs(), base.GetStartIntervalMs(), 5_000),
		Retries:       cmp.Or(own.GetRetries(), base.GetRetries(), 3),
	}
}

func command(test, shell []string) []string {
	switch {
	case len(test) < 2:
		return nil
	case test[0] == Exec:
		return test[1:]
	case test[0] != Shell:
		return nil
	case len(shell) == 0:
		shell = []string{"/bin/sh", "-c"}
	}
	return slices.Concat(shell, test[1:])
}

// Delay returns the time until the next check of an instance that has run for age.
func (c *Check) Delay(health *skerryv1.InstanceHealth, age time.Duration) time.Duration {
	if c.inStartPeriod(health, age) {
		return max(c.StartInterval, minInterval)
	}
	return max(c.Interval, minInterval)
}

func (c *Check) inStartPeriod(health *skerryv1.InstanceHealth, age time.Duration) bool {
	return health.GetState() == instancerecord.HealthStarting && age < c.StartPeriod
}

// Next returns the health after a check that began when the instance had run for age.
func (c *Check) Next(health *skerryv1.InstanceHealth, age time.Duration, result Result) *skerryv1.InstanceHealth {
	next := &skerryv1.InstanceHealth{State: health.GetState(), ExitCode: int32(result.Code), Output: result.Output, Checked: timestamppb.Now()}
	if result.Code == 0 {
		next.State = instancerecord.Healthy
	} else if !c.inStartPeriod(health, age) {
		next.Failures = health.GetFailures() + 1
	}
	if next.Failures >= c.Retries {
		next.State = instancerecord.Unhealthy
	}
	return next
}
