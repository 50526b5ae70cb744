package apiretry

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

func TestWhichCallsAreRepeated(t *testing.T) {
	cause := errors.New("failed")
	refusal := func(reason string) *problem.Error { return problem.New(connect.CodeUnavailable, reason, "", "refused") }
	policy := Policy{Patience: time.Minute, Report: []string{problem.LimitExceeded}}
	for name, c := range map[string]struct {
		err                 error
		temporary, repeated bool
	}{
		"success":            {nil, false, false},
		"local error":        {cause, false, false},
		"no connection":      {connect.NewError(connect.CodeUnavailable, cause), true, true},
		"deadline":           {connect.NewError(connect.CodeDeadlineExceeded, cause), false, false},
		"older daemon":       {connect.NewError(connect.CodeUnimplemented, cause), true, false},
		"unreachable runner": {refusal(problem.RunnerUnreachable), true, true},
		"unknown outcome":    {refusal(problem.OutcomeUnknown), false, true},
		"no runner is up":    {refusal(problem.NoRunner).Retry(), true, true},
		"no such runner":     {refusal(problem.NoRunner), false, false},
		"reported limit":     {refusal(problem.LimitExceeded).Retry(), true, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				calls := 0
				err := policy.Do(t.Context(), func() error {
					calls++
					return c.err
				})
				if !errors.Is(err, c.err) || (calls > 1) != c.repeated || Temporary(err) != c.temporary {
					t.Errorf("%d calls, temporary %t: %v", calls, Temporary(err), err)
				}
			})
		})
	}
}
