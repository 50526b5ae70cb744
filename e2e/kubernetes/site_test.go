//go:build kubernetes

package kubernetes

import (
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// refusingProxy listens on the node's own address. It returns its URL, and the last target that it was asked for.
func refusingProxy(t *testing.T) (string, *atomic.Value) {
	listener, err := net.Listen("tcp", "10.244.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	asked := &atomic.Value{}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(r.Host)
		w.WriteHeader(http.StatusForbidden)
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return "http://" + listener.Addr().String(), asked
}

func TestPodsWorkBehindASitesProxy(t *testing.T) {
	proxy, asked := refusingProxy(t)
	r := install(t, `
coordinators: {extraEnv: &proxy [{name: HTTPS_PROXY, value: "`+proxy+`"}, {name: HTTP_PROXY, value: "`+proxy+`"}]}
runners: {extraEnv: *proxy, config: {proxy: ""}}
storage: {extraEnv: *proxy}
provisioner: {extraEnv: *proxy}
pools: {cpu: {extraEnv: *proxy, config: {proxy: ""}}}
`)
	r.sh("kubectl exec skerry-coordinator-0 -- skerry sh --runner-label pool=cpu true")
	inPod := `kubectl exec -i skerry-runner-0 -- bash -c 'SKERRY_TOKEN=$(cat) SKERRY_CA_FILE=/run/skerry/join/ca.crt SKERRY_ENDPOINT=https://$0:7420 skerry runner list' `
	r.sh(inPod + "skerry.$HELM_NAMESPACE.svc <<<$SKERRY_TOKEN") // as helm test does
	if host := asked.Load(); host != nil {
		t.Errorf("the proxy was asked for %s", host)
	}
	devtest.WantTexts(t, r.sh("! "+inPod+"elsewhere.invalid <<<$SKERRY_TOKEN 2>&1"), "returned 403", "add elsewhere.invalid to NO_PROXY")
}

func TestASecretBelowEtcSSLStaysOutOfSandboxes(t *testing.T) {
	r := install(t, "runners: {replicas: 0}")
	cert, key := devtest.Certificate(t, r.dir)
	r.sh("cat " + key + " " + cert + " >both.pem; kubectl create secret generic site --from-file both.pem --from-file tls.key=" + key + " --from-literal token=hidden")
	r.upgrade(`--set-json 'runners={"replicas": 1, "extraVolumes": [{"name": "site", "secret": {"secretName": "site"}}], "extraVolumeMounts": [{"name": "site", "mountPath": "/etc/ssl/site"}]}'`)
	if got, want := r.sh("skerry sh 'cat /etc/ssl/site/* 2>/dev/null || true; grep -rl -e hidden -e PRIVATE /etc/ssl/site || true'"), r.sh("cat "+cert); got != want {
		t.Errorf("a sandbox reads\n%s\nwant only\n%s", got, want)
	}
	r.sh("skerry sh 'openssl verify $(ls /etc/ssl/certs/ISRG_Root_X1.pem)'")
}

// workloadType is the part of Kueue's API that the provisioner reads.
const workloadType = `{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "workloads.kueue.x-k8s.io"},
"spec": {"group": "kueue.x-k8s.io", "scope": "Namespaced", "names": {"plural": "workloads", "kind": "Workload"},
"versions": [{"name": "v1beta2", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`

func TestACommandOutwaitsKueueAndShowsItsReason(t *testing.T) {
	const why = "resource ephemeral-storage unavailable in ClusterQueue"
	r := install(t, "runners: {replicas: 0}\npools: {queued: {kueueQueue: lab}}")
	r.sh("{ skerry sh 'echo ran'; echo exit $?; } >out 2>&1 &")
	r.await("skerry status", "Kueue is not installed")
	// This command began later, so the first has then waited for more than 30 s.
	r.sh("skerry sh --wait 30s true || test $? = 124")

	r.sh("kubectl apply -f - <<<'" + workloadType + "'; kubectl wait --for condition=Established crd/workloads.kueue.x-k8s.io")
	t.Cleanup(func() { r.sh("kubectl delete crd workloads.kueue.x-k8s.io") })
	r.await(`kubectl get jobs -l skerry/pool -o json | jq --arg message "couldn't assign flavors to pod set main: ` + why + `" '.items[0].metadata |
		{apiVersion: "kueue.x-k8s.io/v1beta2", kind: "Workload", metadata: {name, labels: {"kueue.x-k8s.io/job-uid": .uid}},
		status: {conditions: [{type: "QuotaReserved", status: "False", $message}]}}' | kubectl apply -f -`)
	r.await("skerry status", why)
	r.await("skerry pool status", why, "JOB_BLOCKED", "coveredResources")
	r.sh(`kubectl patch "$(kubectl get jobs -l skerry/pool -o name)" -p '{"spec": {"suspend": false}}'`)
	r.await("cat out", "ran", "exit 0")
}

func TestChipsAsMindClusterGivesThem(t *testing.T) {
	r := install(t, "runners: {devices: {count: 1, mountDriver: false}}\npools: {part: {devices: {count: 2}}}")
	const tool = "/usr/local/Ascend/driver/tools/hccn_tool"
	r.sh("kubectl exec skerry-runner-0 -- test ! -e " + tool + " -a ! -e /etc/hccn.conf")
	r.sh("skerry sh --runner skerry-runner-0 --npu 1 'npu-smi info && test -e /.dockerenv'")
	r.upgrade("--set runners.devices.mountDriver=true")
	r.awaitReady()
	devtest.WantTexts(t, r.sh("kubectl exec skerry-runner-0 -- cat /etc/hccn.conf"), "address_0")
	devtest.WantTexts(t, r.sh("skerry sh --runner skerry-runner-0 --npu 1 '"+tool+" -i 0 -ip -g'"), "ipaddr")

	const volcanoMode = "/run/ascend/volcano"
	if err := os.WriteFile(volcanoMode, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(volcanoMode) })
	ann := r.agent("ann", "pool=part")
	ann.Start(t, "true", ann.options())
	r.await("skerry pool status", "set the pool's schedulerName to volcano")
	r.upgrade("--set pools.part.devices.fromAnnotation=true")
	r.await("skerry pool status", "waiting for the scheduler volcano")
}
