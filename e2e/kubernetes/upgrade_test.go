//go:build kubernetes

package kubernetes

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// load has an agent write files and run commands, and remembers what was acknowledged.
type load struct {
	agent
	// Each file has its own name as its content. commands has their files by id.
	files    []string
	commands map[string]string
}

func (l *load) run(ctx context.Context) {
	for i := 0; pause.For(ctx, 500*time.Millisecond); i++ {
		file, options := fmt.Sprint("run", i), l.options()
		options.IdempotencyKey, options.WaitMs = file, devtest.Millis(10*time.Second)
		res, err := l.Executions.RunShell(ctx, connect.NewRequest(&skerryv1.RunShellRequest{Command: "sleep 1; printf " + file + " >" + file, Options: options}))
		if err != nil {
			continue
		}
		l.commands[res.Msg.Execution.Id] = file
		file = fmt.Sprint("put", i)
		_, err = l.Files.WriteFile(ctx, connect.NewRequest(&skerryv1.WriteFileRequest{Path: file, Content: &skerryv1.WriteFileRequest_Text{Text: file}}))
		if err == nil {
			l.files = append(l.files, file)
		}
	}
}

// check allows no command to be cut off except by a pilot's end, because each is shorter than a drain.
func (l *load) check() {
	cut := 0
	for id, file := range l.commands {
		switch e := l.Wait(l.t, id); {
		case e.State == skerryv1.StateCompleted:
			l.files = append(l.files, file)
		case e.Verdict.Owner == "cluster" && e.Verdict.Cause == "pilot_ended":
			cut++
		default:
			l.t.Errorf("%s is %s: %v", id, e.State, e.Verdict)
		}
	}
	for _, file := range l.files {
		if got := l.Read(l.t, file); got != file {
			l.t.Errorf("%s has %q", file, got)
		}
	}
	l.t.Logf("%v: %d commands, of which %d were cut off, and %d files", l.selector, len(l.commands), cut, len(l.files))
	if len(l.files) < 10 {
		l.t.Error("there was no load")
	}
}

func TestUpgradeAndDeleteEachPodUnderLoad(t *testing.T) {
	r := install(t, "coordinators: {replicas: 3}\nrunners: {replicas: 2}\npools: {cpu: {}}")
	ann := r.agent("ann")
	long := ann.hang("long")
	instance := r.sh("skerry instance start --timeout 1h")
	r.sh("skerry sh --instance " + instance + " 'echo kept >~/file'")
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	var loads []*load
	for i, selector := range [][]string{nil, nil, {"pool=cpu"}} {
		l := &load{agent: r.agent(fmt.Sprint("load", i), selector...), commands: map[string]string{}}
		l.Prints(t, l.options(), "true", "")
		loads = append(loads, l)
		running.Go(func() { l.run(ctx) })
	}

	upgrading, upgraded := context.WithCancel(ctx)
	defer upgraded()
	ready := exec.CommandContext(upgrading, "kubectl", "-n", r.namespace, "get", "statefulset", "skerry-coordinator", "--watch", "-o", "jsonpath=<{.status.readyReplicas}>")
	counts := make(chan []byte, 1)
	running.Go(func() {
		out, _ := ready.Output()
		counts <- out
	})
	r.sh(`ctr -n k8s.io images tag --force localhost/skerry:dev localhost/skerry:next`)
	r.upgrade("--set image.tag=next")
	r.awaitReady()
	upgraded()
	if got := <-counts; !regexp.MustCompile(`^((<3>)+(<2>)+)+(<3>)+$`).Match(got) {
		t.Errorf("the numbers of ready coordinators were %s", got)
	}
	r.await("skerry instance show --json "+instance, `"endCause":"drain"`)
	ann.wantCutOff(long.Id, "long", "drain", "")
	r.await(`skerry exec list --everybody --state cancelled --json | jq -r '.executions[] | select(.verdict.cause == "drain") | .id'`, long.Id)

	for pod := range strings.FieldsSeq(r.sh("kubectl get pods -o 'jsonpath={.items[*].metadata.name}'")) {
		r.replace(pod)
	}
	r.replace("-l app.kubernetes.io/component=coordinator") // all get new addresses together
	r.await("skerry cluster status", "tolerates the loss of 1")
	r.await(`skerry runner list --json | jq -e 'all(.runners[]; .state == "up" and (.schedule // "") == "")'`)
	stop()
	running.Wait()
	for _, l := range loads {
		l.check()
	}
	devtest.WantTexts(t, r.sh("skerry instance resume "+instance+"; skerry sh --instance "+instance+" 'cat ~/file'"), "kept")
}
