package cli

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// startResponses has, by method, the response of each call that starts work.
func startResponses() map[string]proto.Message {
	execution := &skerryv1.Execution{Id: "ex_1", State: skerryv1.StateRunning}
	revision := &skerryv1.EnvironmentRevision{Id: "rev_1", State: "building"}
	return map[string]proto.Message{
		"RunShell":          &skerryv1.RunShellResponse{Execution: execution},
		"RunCommand":        &skerryv1.RunCommandResponse{Execution: execution},
		"SubmitJob":         &skerryv1.SubmitJobResponse{Job: &skerryv1.Job{Id: "job_1", Execution: execution}},
		"StartTransfer":     &skerryv1.StartTransferResponse{Transfer: &skerryv1.Transfer{Id: "tr_1"}},
		"CreateEnvironment": &skerryv1.CreateEnvironmentResponse{Revision: revision},
		"InstallPackages":   &skerryv1.InstallPackagesResponse{Revision: revision},
		"ShipEnvironment":   &skerryv1.ShipEnvironmentResponse{Revision: revision},
		"StartInstance":     &skerryv1.StartInstanceResponse{Instance: &skerryv1.Instance{Id: "in_1", State: skerryv1.InstanceStarting}},
		"DrainRunner":       &skerryv1.DrainRunnerResponse{},
	}
}

// interruptedAt runs a command whose calls never return, except those that start work.
// It is interrupted at its first call if early is set, and else at the first that waits.
func interruptedAt(t *testing.T, early bool, line string) (code int, stderr string) {
	t.Helper()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		response := startResponses()[path.Base(r.URL.Path)]
		if early || response == nil {
			interrupt()
		}
		if response == nil {
			<-r.Context().Done()
			return
		}
		body, _ := proto.Marshal(response)
		w.Header().Set("Content-Type", "application/proto")
		_, _ = w.Write(body)
	}))
	defer server.Close()
	code, _, stderr = commandIn(ctx, t, server.URL, strings.Fields(line)...)
	return code, stderr
}

func TestAnInterruptNamesTheWorkThatContinues(t *testing.T) {
	const (
		execution = "execution ex_1 continues; follow it with: skerry exec logs --follow ex_1"
		job       = "job job_1 continues; follow it with: skerry npu logs --follow job_1"
		transfer  = "transfer tr_1 continues; follow it with: skerry transfer status --wait 30s tr_1"
		revision  = "revision rev_1 continues; follow it with: skerry env show --wait 1h rev_1"
	)
	for line, want := range map[string]string{
		"sh true":                          execution,
		"sh --json true":                   execution,
		"run -- true":                      execution,
		"exec status ex_1 --wait 1m":       execution,
		"exec logs --follow ex_1":          execution,
		"exec attach ex_1":                 "execution ex_1 continues; follow it with: skerry exec attach ex_1",
		"exec cancel ex_1":                 "execution ex_1 may still be stopping; see: skerry exec status ex_1",
		"npu submit w --wait 1m":           job,
		"npu status job_1 --wait 1m":       job,
		"transfer start a:f b --wait":      transfer,
		"transfer status tr_1 --wait 9s":   transfer,
		"env create --name e --language r": revision,
		"env install e numpy":              revision,
		"env ship e --to r":                revision,
		"env show rev_1 --wait 1m":         revision,
		"image builds logs bd_1 --follow":  "build bd_1 continues; follow it with: skerry image builds logs --follow bd_1",
		"image pull debian":                "a pull of debian that has begun continues",
		"image pull debian alpine":         "the pulls that have begun continue",
		"instance start":                   "instance in_1 is still starting; see: skerry instance show in_1",
		"instance wait in_1":               "see: skerry instance show in_1",
		"instance resume in_1":             "instance in_1 may still be starting; see: skerry instance show in_1",
		"instance resume --group g":        "see: skerry instance list --group g",
		"instance stop in_1":               "instance in_1 may still take effect; see: skerry instance show in_1",
		"instance snapshot in_1":           "see: skerry image list",
		"runner drain node1":               "the drain of node1 continues; follow it with: skerry runner list",
		"workspace reassign ws_1":          "the move of ws_1 may continue",
		"workspace history":                "skerry: interrupted\n",
		"exec status ex_1":                 "skerry: interrupted\n",
	} {
		code, stderr := interruptedAt(t, false, line)
		if code < exitStillRunning || !strings.Contains(stderr, want) || strings.Contains(stderr, "canceled") {
			t.Errorf("%s: exit code %d, %q; want %q", line, code, stderr, want)
		}
	}
}

func TestAnInterruptedStartStillLearnsItsID(t *testing.T) {
	for line, id := range map[string]string{
		"sh --json true": "ex_1", "npu submit w --wait 1m": "job_1", "transfer start a:f b --wait": "tr_1", "env install e numpy": "rev_1", "instance start": "in_1",
	} {
		if _, stderr := interruptedAt(t, true, line); !strings.Contains(stderr, id) {
			t.Errorf("%s: %q", line, stderr)
		}
	}
}

func TestAStartWithoutAResponseEndsAfterTheInterrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		a, began := &app{}, time.Now()
		call, done := a.starting(ctx, "job", "npu list")
		defer done()
		interrupt()
		<-call.Done()
		got := a.explainInterrupt(ctx, call.Err()).Error()
		if time.Since(began) != startGrace || got != "interrupted; the job may have started; look for it with: skerry npu list" {
			t.Errorf("%q after %s", got, time.Since(began))
		}
	})
}
