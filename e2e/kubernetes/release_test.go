//go:build kubernetes

// Package kubernetes installs the chart. Its tests run inside the node of node.sh.
package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/client"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// baseValues fit several pods on a small node, whose disk may be nearly full.
const baseValues = `
service: {type: NodePort, externalNames: [10.244.0.1]}
runners: {drainSeconds: 10, config: {store: {min_free_percent: 0}}}
poolDefaults: {resources: {requests: {cpu: 50m}}, config: {store: {min_free_percent: 0}}}
`

// release is the chart in a namespace of its own.
type release struct {
	t         testing.TB
	namespace string
	dir       string
	// access has the variables that the chart's notes set.
	access []string
}

func install(t testing.TB, values string) *release {
	t.Helper()
	r := newRelease(t)
	for name, text := range map[string]string{"base.yaml": baseValues, "values.yaml": values} {
		if err := os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.sh(`helm install skerry "$CHART" -f base.yaml -f values.yaml --wait`)
	r.connect()
	return r
}

func newRelease(t testing.TB) *release {
	t.Helper()
	r := &release{t: t, namespace: fmt.Sprint("test-", time.Now().UnixMilli()), dir: t.TempDir()}
	if node := r.sh(`kubectl config view --minify -o 'jsonpath={.clusters[0].cluster.server}'`); !strings.Contains(node, "//10.244.0.1:") {
		t.Fatalf("%s is not the test node; use make test-long SUITE=kubernetes", node)
	}
	r.sh("kubectl create namespace " + r.namespace)
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := r.try("kubectl get pods,jobs; kubectl logs --prefix --tail 30 -l app.kubernetes.io/name=skerry; skerry pool status")
			t.Log(out)
		}
		// The kubelet does not shorten a grace period that has begun. Helm's own --wait can give up on an object that is still being deleted.
		r.sh("helm uninstall skerry --no-hooks --ignore-not-found --cascade orphan; kubectl wait --for delete statefulset,deployment --all --timeout 2m; " +
			"kubectl delete pods --all --grace-period 1; kubectl delete --wait=false namespace " + r.namespace)
	})
	return r
}

// connect follows the chart's notes.
func (r *release) connect() {
	const follow = `eval "$(helm get notes skerry | sed -n '/^To connect/,/^Pods use/s/^  //p')"; `
	r.await(follow + "skerry cluster status") // the Service and the Secret can lag
	r.access = strings.Fields(r.sh(follow + "env | grep '^SKERRY_[CTE]'"))
}

// try runs a script as the admin of Kubernetes and of the release. It returns the standard output.
func (r *release) try(script string) (string, error) {
	chart, _ := filepath.Abs("../../deploy/helm/skerry")
	cmd := exec.Command("bash", "-eo", "pipefail", "-c", "kubectl() { command kubectl -n $HELM_NAMESPACE \"$@\"; }\n"+script)
	cmd.Env = append(os.Environ(), "CHART="+chart, "HELM_NAMESPACE="+r.namespace, "PATH="+os.Getenv("SKERRY_BIN")+":"+os.Getenv("PATH"))
	cmd.Env = append(cmd.Env, r.access...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = r.dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (r *release) sh(script string) string {
	r.t.Helper()
	out, err := r.try(script)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

// await repeats a script until it succeeds and prints all texts.
func (r *release) await(script string, texts ...string) {
	r.t.Helper()
	waittest.For(r.t, script, func() error {
		out, err := r.try(script)
		if err == nil && slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
			err = fmt.Errorf("want %q in:\n%s", texts, out)
		}
		if err != nil {
			time.Sleep(500 * time.Millisecond) // kubectl is costly
		}
		return err
	})
}

func (r *release) upgrade(flags string) {
	r.t.Helper()
	r.sh(`helm upgrade skerry "$CHART" --reuse-values --wait ` + flags)
}

// replace deletes pods, and waits until the release has all of its own again.
func (r *release) replace(pods string) {
	r.t.Helper()
	r.sh("kubectl delete pod " + pods)
	r.awaitReady()
}

func (r *release) awaitReady() {
	r.t.Helper()
	r.await("kubectl rollout status statefulset,deployment --timeout 5s")
}

// agent is a new agent, whose commands run with a runner selector.
type agent struct {
	*devtest.Client
	t        testing.TB
	token    string
	selector []string
}

func (r *release) agent(name string, selector ...string) agent {
	r.t.Helper()
	return r.agentWith(r.sh("skerry token create --agent "+name), selector...)
}

// agentWith connects to the release's current address.
func (r *release) agentWith(token string, selector ...string) agent {
	r.t.Helper()
	c, err := client.New(client.Config{Endpoint: r.sh("echo $SKERRY_ENDPOINT"), CAFile: r.sh("echo $SKERRY_CA_FILE"), Token: token})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(c.Close)
	return agent{&devtest.Client{Executions: c.Executions, Files: c.Files}, r.t, token, selector}
}

func (a agent) options() *skerryv1.RunOptions {
	return &skerryv1.RunOptions{RunnerSelector: a.selector}
}

// hang returns a command that has written a file, and does not end by itself.
func (a agent) hang(file string) *skerryv1.Execution {
	a.t.Helper()
	id := a.Start(a.t, "echo kept >"+file+"; echo written; sleep 3600", a.options()).Id
	waittest.Until(a.t, "the command writes "+file, func() bool { return a.Log(a.t, id, "") != "" })
	return a.Get(a.t, id)
}

// wantCutOff checks the mark and the file of a command from hang.
func (a agent) wantCutOff(id, file, cause, pilotEnd string) {
	a.t.Helper()
	e := a.Wait(a.t, id)
	if v := e.Verdict; e.State != skerryv1.StateCancelled || v.Owner != "cluster" || v.Cause != cause || v.PilotEnd != pilotEnd {
		a.t.Errorf("%s: the command is %s with %v, want %s %s", file, e.State, v, cause, pilotEnd)
	}
	if got := a.Read(a.t, file); got != "kept\n" {
		a.t.Errorf("%s has %q", file, got)
	}
}
