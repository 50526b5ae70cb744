//go:build kubernetes

package kubernetes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
)

const pilotPods = "pods -l app.kubernetes.io/component=pilot"

func TestPoolFromZero(t *testing.T) {
	r := install(t, "runners: {replicas: 0}\npools: {npu: {idleTimeout: 3s, devices: {count: 2}}}")
	r.sh(`test -z "$(kubectl get jobs -o name)"`)
	r.sh("skerry sh --npu 2 'npu-smi info >chips'")
	r.await("skerry pool status", "IDLE")
	r.await("kubectl get jobs", "Complete")
	devtest.WantTexts(t, r.sh("skerry file cat chips"), "910B")

	instance := r.sh("skerry instance start --timeout 1h")
	r.sh("skerry sh --instance " + instance + " 'echo kept >~/file'; kubectl delete " + pilotPods)
	r.await("skerry instance show --json "+instance, `"endCause":"pilot_ended"`)
	r.await("skerry instance resume " + instance)
	devtest.WantTexts(t, r.sh("skerry sh --instance "+instance+" 'cat ~/file'"), "kept")
}

// These are the steps of docs/operate/kubernetes-pools.md.
func TestPoolReplacesPermanentRunners(t *testing.T) {
	r := install(t, "")
	r.sh(`skerry sh 'echo kept >file'; skerry artifact declare file
		id=$(skerry instance start); skerry sh --instance $id 'echo saved >~/file'`)
	r.sh("kubectl create quota q --hard requests.cpu=2,requests.memory=8Gi")
	r.upgrade("--set pools.cpu.max=1")
	r.sh(`skerry runner cordon skerry-runner-0
		skerry workspace reassign $(skerry workspace list --all | grep -o 'ws_[a-z0-9]*') --to skerry-storage-0
		id=$(skerry instance list | grep -o 'in_[a-z0-9]*'); skerry instance snapshot $id --name saved; skerry instance delete $id
		skerry runner drain skerry-runner-0 --migrate --deadline 20s
		skerry runner remove skerry-runner-0`)
	r.upgrade("--set runners.replicas=0,pools.cpu.max=0")
	r.await("skerry sh --wait 1s true 2>&1 || true", "cpu: its max is 0")
	r.upgrade("--set pools.cpu.max=1")
	devtest.WantTexts(t, r.sh(`skerry sh 'cat file'; skerry sh --instance $(skerry instance start --image saved) 'cat ~/file'`), "kept", "saved")
}

func TestEachEndOfAPilotHasItsHandoverAndMark(t *testing.T) {
	r := install(t, "runners: {replicas: 0}\npools: {cpu: {}, short: {timeLimit: 2m, handover: 50s}}")
	bob := r.agent("bob", "pool=short")
	untilTheLimit := bob.hang("limit")
	ann := r.agent("ann", "pool=cpu")
	for _, c := range []struct{ name, script, want string }{
		{"deleted-pod", "kubectl delete pod $pod --wait=false", "CANCELLED"},
		{"deleted-job", "kubectl delete job $job", "CANCELLED"},
		{"eviction", `jq -n --arg name $pod '{apiVersion: "policy/v1", kind: "Eviction", metadata: {$name}}' | kubectl create --raw /api/v1/namespaces/$HELM_NAMESPACE/pods/$pod/eviction -f -`, "PREEMPTED"},
		{"suspension", `kubectl patch job $job -p '{"spec": {"suspend": true}}'`, "PREEMPTED"}, // as by Kueue
		{"job-deadline", `kubectl patch job $job -p '{"spec": {"activeDeadlineSeconds": 1}}'`, "TIME_LIMIT"},
		{"pod-deadline", `kubectl patch pod $pod -p '{"spec": {"activeDeadlineSeconds": 1}}'`, "TIME_LIMIT"},
		{"no-provisioner", `kubectl delete deployment skerry-provisioner --cascade=foreground; kubectl delete pod $pod --wait=false`, "TERMINATED"},
	} {
		e := ann.hang(c.name)
		r.sh("job=" + e.Runner + "; pod=$(kubectl get pods -l job-name=$job -o 'jsonpath={.items[0].metadata.name}'); " + c.script)
		r.await("skerry pool status | grep '^"+e.Runner+" *ended'", c.want)
		ann.wantCutOff(e.Id, c.name, "pilot_ended", c.want)
	}
	r.await("skerry pool status | grep '^"+untilTheLimit.Runner+" *ended'", "TIME_LIMIT")
	bob.wantCutOff(untilTheLimit.Id, "limit", "pilot_ended", "TIME_LIMIT")
}

func TestStatusSaysWhyAPodIsPending(t *testing.T) {
	r := install(t, `
runners: {replicas: 0}
pools:
  large: {devices: {count: 9}}
  queued: {kueueQueue: lab}
  volcano: {schedulerName: volcano}
  typo: {config: {slotz: 1}}
  refused: {priorityClassName: missing}
`)
	agents, waiting := map[string]agent{}, map[string]string{}
	for pool, why := range map[string]string{
		"large": "Insufficient huawei.com/Ascend910", "queued": "Kueue has not admitted it from the queue lab", "volcano": "waiting for the scheduler volcano",
		"typo": "unknown key slotz", "refused": "no PriorityClass with name missing",
	} {
		a := r.agent(pool, "pool="+pool)
		agents[pool], waiting[pool] = a, a.Start(t, "true", a.options()).Id
		r.await("SKERRY_TOKEN="+a.token+" skerry status", why)
		r.await("skerry pool status", why)
	}
	r.await("skerry pool status", "After 3 attempts")
	r.sh(`test "$(kubectl get jobs -l skerry/pool=typo -o name | wc -l)" = 3`)
	r.sh(`kubectl patch "$(kubectl get jobs -l skerry/pool=queued -o name)" -p '{"spec": {"suspend": false}}'`)
	if _, err := r.try(`helm upgrade skerry "$CHART" --reuse-values --set pools.large.devices.count=1`); err == nil || !strings.Contains(err.Error(), "unknown key slotz") {
		t.Errorf("an upgrade with a wrong key: %v", err)
	}
	r.upgrade("--set pools.large.devices.count=1 --no-hooks")
	for _, pool := range []string{"queued", "large"} {
		devtest.WantState(t, agents[pool].Wait(t, waiting[pool]), "completed", "exited")
	}
}

// BenchmarkFirstResult compares an empty pool with a Job that only prints. Both are timed until the output arrives.
func BenchmarkFirstResult(b *testing.B) {
	r := install(b, "runners: {replicas: 0}\npools: {npu: {idleTimeout: 1s, devices: {count: 1}}}")
	timed := func(script string) time.Duration {
		began := time.Now()
		if out := r.sh(script); !strings.HasSuffix(out, "42") {
			b.Fatalf("%s printed %q", script, out)
		}
		took := time.Since(began)
		r.sh("kubectl wait --for condition=Complete jobs --all; kubectl delete jobs --all --cascade=foreground")
		return took
	}
	var bare, pool []time.Duration
	for b.Loop() {
		// The log's file has the output before the API reports that the pod runs.
		bare = append(bare, timed(fmt.Sprintf(`kubectl create job bare%[1]d --image localhost/skerry:dev -- echo 42
			until grep -s ' 42$' /var/log/pods/${HELM_NAMESPACE}_bare%[1]d-*/*/0.log; do sleep 0.02; done`, len(bare))))
		pool = append(pool, timed("skerry sh 'echo 42'"))
	}
	b.Log("bare:", bare, "pool:", pool)
	b.ReportMetric(devtest.Middle(bare).Seconds(), "bare-s")
	b.ReportMetric(devtest.Middle(pool).Seconds(), "pool-s")
}
