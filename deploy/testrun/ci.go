package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"
)

// ciRun is what .ci/step.sh asks of each run. It is zero elsewhere.
type ciRun struct {
	// deadline is when all test binaries must have ended.
	deadline time.Time
	// failures is the file that collects the failed tests.
	failures string
}

// takeCIRun removes its variables, so that a test of this program does not report to the real run.
func takeCIRun() (ci ciRun, err error) {
	const deadline, failures = "SKERRY_TEST_DEADLINE", "SKERRY_TEST_FAILURES"
	ci.failures = os.Getenv(failures)
	if text := os.Getenv(deadline); text != "" {
		seconds, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return ci, fmt.Errorf("%s: %w; give seconds since 1970", deadline, err)
		}
		ci.deadline = time.Unix(seconds, 0)
	}
	return ci, errors.Join(os.Unsetenv(deadline), os.Unsetenv(failures))
}

// timeout shortens that of a binary which starts now. 0 means none.
func (ci ciRun) timeout(wanted time.Duration) time.Duration {
	if ci.deadline.IsZero() {
		return wanted
	}
	left := max(time.Until(ci.deadline).Round(time.Second), time.Second)
	if wanted == 0 {
		return left
	}
	return min(wanted, left)
}

func (ci ciRun) record(r *result) error {
	if ci.failures == "" || !r.failed() {
		return nil
	}
	f, err := os.OpenFile(ci.failures, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	r.printFailures(f, briefLines)
	return f.Close()
}
