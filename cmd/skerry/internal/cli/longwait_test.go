package cli

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

func TestLongWaitOutlastsAProxyRestart(t *testing.T) {
	gateway := connect.NewError(connect.CodeUnavailable, errors.New("502 Bad Gateway"))
	for name, tt := range map[string]struct {
		failure    error
		down, wait time.Duration
		succeeds   bool
	}{
		"a restart":       {gateway, 10 * time.Second, time.Hour, true},
		"an outage":       {gateway, 10 * time.Minute, time.Hour, false},
		"the wait ends":   {gateway, 10 * time.Second, time.Second, false},
		"a final refusal": {problem.Connect(problem.Missing("id", "no such execution")), time.Second, time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				_, err := longWait(t.Context(), began.Add(tt.wait), func(context.Context, *connect.Request[int]) (*connect.Response[int], error) {
					if time.Since(began) < tt.down {
						return nil, tt.failure
					}
					return connect.NewResponse(new(1)), nil
				}, new(0))
				if (err == nil) != tt.succeeds {
					t.Errorf("%v after %s", err, time.Since(began))
				}
			})
		})
	}
}
