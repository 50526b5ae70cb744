package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Each record ends one of the server's waits. nil stands for a restart of the runner.
func TestWaitHealthyOutlastsTheServersWait(t *testing.T) {
	record := func(state, health string) *skerryv1.Instance {
		return &skerryv1.Instance{Id: "in_1", State: state, Health: &skerryv1.InstanceHealth{State: health, ExitCode: 2, Output: "refused\n"}}
	}
	for want, last := range map[string]*skerryv1.Instance{
		"<nil>":                   record("running", "healthy"),
		"instance in_1 is paused": record("paused", "starting"),
		"instance in_1 is unhealthy: the check exited with 2; its last output:\nrefused": record("running", "unhealthy"),
		"instance in_1 stopped with exit code 0: done":                                   {Id: "in_1", State: "stopped", ExitCode: new(int32(0)), Detail: "done"},
	} {
		records := make(chan *skerryv1.Instance, 5)
		for _, in := range []*skerryv1.Instance{record("starting", ""), record("running", "starting"), nil, record("running", "starting"), last} {
			records <- in
		}
		close(records)
		server := httptest.NewServer(connect.NewUnaryHandler(skerryv1connect.InstanceServiceGetInstanceProcedure,
			func(context.Context, *connect.Request[skerryv1.GetInstanceRequest]) (*connect.Response[skerryv1.GetInstanceResponse], error) {
				if in := <-records; in != nil {
					return connect.NewResponse(&skerryv1.GetInstanceResponse{Instance: in}), nil
				}
				return nil, connect.NewError(connect.CodeUnavailable, errors.New(problem.RunnerUnreachable))
			}))
		t.Cleanup(server.Close)
		c, err := client.New(client.Config{Endpoint: server.URL, Token: "token"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		if in, err := c.WaitHealthy(t.Context(), "in_1"); fmt.Sprint(err) != want || in.GetState() != last.State || len(records) > 0 {
			t.Errorf("got %v and %v, want %s", in, err, want)
		}
	}
}
