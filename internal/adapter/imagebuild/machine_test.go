package imagebuild

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// cancellingRunner cancels the build after it has made an instance, and before it responds.
type cancellingRunner struct {
	skerryv1connect.UnimplementedInstanceServiceHandler
	cancel  func()
	deleted chan string
}

func (r cancellingRunner) StartInstance(context.Context, *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
	r.cancel()
	return connect.NewResponse(&skerryv1.StartInstanceResponse{Instance: &skerryv1.Instance{Id: "in_1", State: skerryv1.InstanceStarting}}), nil
}

func (r cancellingRunner) DeleteInstance(_ context.Context, req *connect.Request[skerryv1.DeleteInstanceRequest]) (*connect.Response[skerryv1.DeleteInstanceResponse], error) {
	r.deleted <- req.Msg.InstanceId
	return connect.NewResponse(&skerryv1.DeleteInstanceResponse{}), nil
}

type serverAPI struct {
	API
	server *httptest.Server
}

func (a serverAPI) Connection() (connect.HTTPClient, string, connect.ClientOption) {
	return a.server.Client(), a.server.URL, connect.WithClientOptions()
}

func TestABuildThatIsCancelledDuringAStartDeletesTheInstance(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	runner := cancellingRunner{cancel: cancel, deleted: make(chan string, 1)}
	_, handler := skerryv1connect.NewInstanceServiceHandler(runner)
	server := httptest.NewServer(handler)
	defer server.Close()

	b := &Builder{API: serverAPI{server: server}, Report: func(text string) { t.Log(text) }}
	if err := b.inMachine(ctx, &skerryv1.InstanceSpec{}, func(machine) error { return nil }); err == nil {
		t.Error("the cancelled step succeeded")
	}
	if len(runner.deleted) != 1 {
		t.Error("the instance was not deleted")
	}
}

// deadRunnerAPI refuses each call as the coordinator does for a runner that is not connected.
type deadRunnerAPI struct{ API }

func (a deadRunnerAPI) Connection() (connect.HTTPClient, string, connect.ClientOption) {
	return a, "http://coordinator", connect.WithClientOptions()
}

func (deadRunnerAPI) Do(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	refused := problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "", "the runner is not connected")
	err := connect.NewErrorWriter().Write(w, r, problem.Connect(refused))
	return w.Result(), err
}

func TestABuildWaitsOnceForTheInstancesOfADeadRunner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := &Builder{API: deadRunnerAPI{}, Patient: true}, time.Now()
		for range 5 {
			if err := b.deleteInstance(t.Context(), "in_1"); problem.Of(err).GetReason() != problem.RunnerUnreachable {
				t.Fatalf("want an unreachable runner: %v", err)
			}
		}
		if waited := time.Since(began); waited != cleanupTime {
			t.Errorf("it waited %v, want %v", waited, cleanupTime)
		}
	})
}
