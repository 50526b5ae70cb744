//go:build kubernetes

package kubernetes

import (
	"strconv"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const onePool = "runners: {replicas: 0}\npools: {cpu: {}}"

func TestPilotStaysWithinItsEphemeralStorage(t *testing.T) {
	r := install(t, "runners: {replicas: 0}\npools: {cpu: {resources: {requests: {cpu: 50m}, limits: {ephemeral-storage: 200Mi}}}}")
	ann, bob := r.agent("ann"), r.agent("bob")
	bystander := ann.hang("file")
	for _, burst := range []string{
		"head -c 260M /dev/zero >big",
		"head -c 260M /dev/urandom >big",
		"fallocate -l 260M big; sleep 3600",
		"for i in $(seq 26); do fallocate -l 10M big$i; done",
	} {
		e := bob.Start(t, burst, bob.options())
		waittest.Until(t, burst+" ends", func() bool {
			e = bob.Get(t, e.Id)
			return e.Verdict != nil || strings.Contains(e.Problem, "could not be committed")
		})
		// The kubelet counts as du does, about once a minute.
		used, err := strconv.Atoi(r.sh("kubectl exec job/" + bystander.Runner + " -- du -xsm /var/lib/skerry | cut -f1"))
		if err != nil || used > 190 {
			t.Errorf("%s: the pod uses %d MiB (%v)", burst, used, err)
		}
		if e.Verdict == nil { // it was stopped within the limit, but the store's copy does not fit
			r.sh("SKERRY_TOKEN=" + bob.token + " skerry file rm big")
		}
		if e = bob.Wait(t, e.Id); e.Runner != bystander.Runner || e.Verdict.Cause != "disk" {
			t.Errorf("%s: %s on %s, with %v", burst, e.State, e.Runner, e.Verdict)
		}
		r.await("SKERRY_TOKEN=" + bob.token + " skerry sh 'rm -f big*'")
	}
	r.sh(`skerry runner list --json | jq -e '.runners[] | select(.pool == "cpu") | .room.disk | tonumber == 190 * 1024 * 1024'`)
	if e := ann.Get(t, bystander.Id); e.State != skerryv1.StateRunning {
		t.Errorf("the other agent's command is %s: %v", e.State, e.Verdict)
	}

	// The runner removes nothing from an instance's layer, so it hands over before the kubelet acts.
	r.sh("export SKERRY_TOKEN=" + bob.token + "; skerry sh --instance $(skerry instance start) 'fallocate -l 260M ~/big' || true")
	ann.wantCutOff(bystander.Id, "file", "pilot_ended", "PREEMPTED")
	r.await("skerry pool status | grep '^"+bystander.Runner+" *ended'", "store.disk_limit")
}

func TestPilotLeavesTheKubeletItsFreeSpace(t *testing.T) {
	r := install(t, onePool)
	r.sh(`sed -i 's/min_free_percent: 0//' base.yaml
		helm upgrade skerry "$CHART" -f base.yaml -f values.yaml --set pools.cpu.min=1 --no-hooks --wait`)
	r.await("skerry runner list", "cpu-pilot")
	disk := strings.Fields(r.sh("kubectl exec $(kubectl get jobs -o name) -- stat -f -c '%b %a %S' /var/lib/skerry"))
	// The pilot keeps 5% or more, depending on what is free on this host.
	r.await(`skerry runner list --json | jq -e '.runners[] | select(.pool == "cpu") | .room | select(.disk) |
		(.diskFree // 0 | tonumber) < (` + disk[1] + " - 0.04 * " + disk[0] + ") * " + disk[2] + "'")
}

func TestPilotHandsOverWhenAllPodsEnd(t *testing.T) {
	r := install(t, onePool)
	ann := r.agent("ann")
	const reinstall = `helm install skerry "$CHART" -f base.yaml -f values.yaml --wait`
	t.Cleanup(func() { r.sh("kubectl uncordon node") })
	for _, c := range []struct{ name, script string }{
		{"drain", `kubectl drain node --delete-emptydir-data --pod-selector app.kubernetes.io/name=skerry; kubectl uncordon node`},
		{"last-pool", `helm upgrade skerry "$CHART" -f base.yaml --set runners.replicas=0 --no-hooks
			kubectl wait --for delete pod/skerry-storage-0 --timeout 2m
			helm upgrade skerry "$CHART" -f base.yaml -f values.yaml --no-hooks --wait`},
		{"uninstall", "helm uninstall skerry --wait --timeout 1h; kubectl wait --for delete pods --all --timeout 2m; " + reinstall},
	} {
		e := ann.hang(c.name)
		r.sh(c.script)
		r.awaitReady()
		r.connect()
		ann = r.agentWith(ann.token)
		r.await("SKERRY_TOKEN="+ann.token+" skerry file cat "+c.name, "kept")
		if v := ann.Wait(t, e.Id).Verdict; v.Cause != "pilot_ended" || v.Kind != skerryv1.VerdictCancelled {
			t.Errorf("%s: the command ended with %v", c.name, v)
		}
	}

	healthy := ann.hang("restart")
	r.replace("skerry-coordinator-0 skerry-storage-0 --timeout 1m") // their grace period is much longer
	r.await("SKERRY_TOKEN="+ann.token+" skerry exec list --state running", healthy.Id)
}

func TestUpgradeSaysThatItWaitsForAnIdleInstance(t *testing.T) {
	r := install(t, "runners: {drainSeconds: 600}")
	instance := r.sh("skerry instance start --timeout 1h")
	r.sh("skerry sh --instance " + instance + " 'echo kept >~/file'")
	said := r.sh(`helm upgrade skerry "$CHART" --reuse-values --set runners.podLabels.changed=once 2>&1`)
	devtest.WantTexts(t, said, "skerry-runner-0 (commands: 0, instances: 1)", "--timeout")
	r.await("skerry runner list", "draining", "1 instances until")
	r.sh("skerry instance stop " + instance + "; kubectl rollout status statefulset/skerry-runner --timeout 2m")
	r.await("skerry instance resume " + instance)
	devtest.WantTexts(t, r.sh("skerry sh --instance "+instance+" 'cat ~/file'"), "kept")
}
