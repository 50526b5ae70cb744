package imagebuild

import (
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

func TestAnOutageIsNotBlamedOnACacheMount(t *testing.T) {
	unsuitable := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "", "the runner has another architecture")
	if err := explainPinned("one", problem.Connect(unsuitable)); !strings.Contains(err.Error(), "cache mount") {
		t.Errorf("an unsuitable runner: %v", err)
	}
	outage := problem.New(connect.CodeUnavailable, problem.NoRunner, "", "no runner is up").Retry()
	if err := explainPinned("one", problem.Connect(outage)); strings.Contains(err.Error(), "cache mount") {
		t.Errorf("an outage: %v", err)
	}
}
