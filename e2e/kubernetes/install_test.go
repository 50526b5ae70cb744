//go:build kubernetes

package kubernetes

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestOneInstallIsEnough(t *testing.T) {
	r := newRelease(t)
	r.sh(`helm install skerry "$CHART" --set runners.devices.count=8,runners.config.store.min_free_percent=0 --wait`)
	devtest.WantTexts(t, r.sh(`kubectl exec skerry-coordinator-0 -- skerry sh --npu 1 'npu-smi info'`), "910B")
	if out, err := r.try("helm test skerry --logs"); err == nil || !strings.Contains(out, "cannot load the CANN toolkit") || !strings.Contains(out, "1 failed, 0 not run") {
		t.Errorf("only CANN is missing, but the check says: %s", out)
	}

	r.upgrade("--set 'service.type=NodePort,service.externalNames={10.244.0.1}'")
	r.connect()
	r.await("skerry sh true")
	// In the runner's pod, the demo's host file is one that the sandbox must hide.
	devtest.WantTexts(t, r.sh(`kubectl exec -i skerry-runner-0 -- bash -c 'export SKERRY_TOKEN=$(cat) SKERRY_ENDPOINT=https://skerry:7420 SKERRY_CA_FILE=/run/skerry/join/ca.crt
		/usr/local/share/skerry/demo/run.sh --cluster' <<<$SKERRY_TOKEN`), "demo: ok")
	r.sh(`kubectl exec skerry-runner-0 -- test -s /run/skerry/join/token -a ! -e /run/secrets/kubernetes.io
		skerry sh 'test ! -e /run/skerry/join/token'
		skerry sh --instance "$(skerry instance start --label t=1)" 'test ! -e /run/skerry/join/token'`)

	visible := r.sh(`helm get all skerry; kubectl get pods,configmaps,events -o yaml; kubectl logs --tail -1 -l app.kubernetes.io/name=skerry; cat /proc/*/cmdline 2>/dev/null || true`)
	for _, name := range []string{"runner-join", "coordinator-join", "metrics", "admin"} {
		if token := r.token(name); strings.Contains(visible, token[len(token)-20:]) {
			t.Errorf("the token of %s is visible", name)
		}
	}
	devtest.WantTexts(t, r.sh(`curl -fsS --cacert "$SKERRY_CA_FILE" -H 'Authorization: Bearer `+r.token("metrics")+`' $SKERRY_ENDPOINT/metrics/discovery/runners`), "skerry-runner-0")
}

func (r *release) token(secret string) string {
	return r.sh("kubectl get secret skerry-" + secret + " -o 'jsonpath={.data.token}' | base64 -d")
}

func TestRunnersKeepToTheirChips(t *testing.T) {
	// On a real node, a privileged pod has all device files.
	r := install(t, `runners: {replicas: 2, devices: {count: 3,
  hostPaths: [/dev/davinci0, /dev/davinci1, /dev/davinci2, /dev/davinci3, /dev/davinci4, /dev/davinci5, /dev/davinci6, /dev/davinci7]}}`)
	offered := func(pod string) string {
		return r.sh("skerry npu devices --runner " + pod + ` | grep -oE '\bascend[0-9]' | tr -d a-z | sort -u | paste -sd,`)
	}
	for _, pod := range []string{"skerry-runner-0", "skerry-runner-1"} {
		allocated := r.sh("kubectl exec " + pod + ` -- printenv ASCEND_VISIBLE_DEVICES | tr , '\n' | sort | paste -sd,`)
		if got := offered(pod); got != allocated || len(got) != len("0,1,2") {
			t.Errorf("%s offers %s, but has %s", pod, got, allocated)
		}
	}
	// Volcano would write this annotation. The pod may open chips 0 to 4 whichever the kubelet chose; see minorOf in nputest.
	r.upgrade(`--set runners.replicas=1,runners.devices.count=2,runners.devices.fromAnnotation=true --set-json 'runners.podAnnotations={"huawei.com/Ascend910":"Ascend910-2,Ascend910-4"}'`)
	r.awaitReady()
	if got := offered("skerry-runner-0"); got != "2,4" {
		t.Errorf("with Volcano's list, the runner offers %s", got)
	}
	r.sh("skerry sh --npu 2 'npu-smi info'")
	r.upgrade(`--wait=hookOnly --set-json 'runners.podAnnotations={"huawei.com/Ascend910":""}'`)
	r.await("kubectl logs skerry-runner-0", "cannot tell which 2 of the node's 8")
}

func TestUnprivilegedRunnerAndPilot(t *testing.T) {
	r := install(t, "runners: {privileged: false, devices: {count: 1}, config: {npu: {drivers: [fake], fake: 8}}}\npools: {cpu: {privileged: false}}")
	devtest.WantTexts(t, r.sh("helm test skerry --logs"), "root mode single", "pool cpu", "0 failed, 0 not run")
	ann := r.agent("ann")
	e := ann.hang("a")
	r.replace("skerry-runner-0")
	ann.wantCutOff(e.Id, "a", "drain", "")
}

func TestAnOOMKillOrACrashLeavesThePod(t *testing.T) {
	r := install(t, "runners: {resources: {limits: {memory: 768Mi}}}")
	ann, bob := r.agent("ann"), r.agent("bob")
	running := ann.hang("a")
	if e := bob.Sh(t, "tail /dev/zero"); e.Verdict.Cause != "host_memory" {
		t.Errorf("a command without a limit ended with %v", e.Verdict)
	}
	r.sh(`kubectl exec skerry-runner-0 -- bash -c 'kill -9 $(grep -l "pod-[d]aemon" /proc/[0-9]*/cmdline | cut -d/ -f3)'`)
	r.await("kubectl logs skerry-runner-0", "restarting it")
	r.await("skerry sh true")
	if e := ann.Get(t, running.Id); e.State != skerryv1.StateRunning {
		t.Errorf("the other command is %s: %v", e.State, e.Verdict)
	}

	r.replace("skerry-runner-0 --grace-period 1")
	if e := ann.Wait(t, running.Id); e.State == skerryv1.StateCompleted || e.Verdict.Owner != "cluster" {
		t.Errorf("a command that was killed with its pod is %s: %v", e.State, e.Verdict)
	}
}
