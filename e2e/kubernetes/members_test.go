//go:build kubernetes

package kubernetes

import (
	"fmt"
	"testing"
)

const noRunners = "--set runners.replicas=0"

func (r *release) clusterID() string { return r.sh("skerry cluster status --json | jq -r .clusterId") }

// awaitMembers waits until the cluster has just so many members, all healthy, and takes a write.
func (r *release) awaitMembers(cluster string, n int) {
	r.t.Helper()
	r.awaitReady()
	r.await("skerry cluster status", cluster, "is healthy")
	r.await(fmt.Sprintf("skerry cluster members --json | jq -e '.members | length == %d'", n))
	r.await("skerry token create --agent writer")
}

// awaitAdminTokens waits until only the Secret and each pod have a valid admin token, besides the agent root.
func (r *release) awaitAdminTokens(pods int) {
	r.t.Helper()
	want := `["in the Secret skerry-admin"`
	for i := range pods {
		want += fmt.Sprintf(`,"in the pod skerry-coordinator-%d"`, i)
	}
	r.await(`skerry token list --json | jq -c '[.tokens[] | select(.role == "admin" and .revoked == null and .subject != "root") | .description] | sort'`, want+"]")
}

func (r *release) loseVolumes(pods ...string) {
	r.t.Helper()
	var claims, names string
	for _, pod := range pods {
		claims += " data-" + pod
		names += " " + pod
	}
	r.sh("kubectl delete pvc --wait=false" + claims + "; kubectl delete pod" + names)
}

func (r *release) uninstall() {
	r.t.Helper()
	r.sh("helm uninstall skerry --wait --cascade foreground")
}

// reinstallOneOfThree installs with the default of one coordinator, and follows the advice of its pod.
func (r *release) reinstallOneOfThree(flags string) {
	r.t.Helper()
	r.sh(`helm install skerry "$CHART" -f base.yaml ` + flags)
	r.await("kubectl logs skerry-coordinator-0", "set coordinators.replicas=3")
	r.upgrade("--set coordinators.replicas=3")
	r.connect()
}

func TestMembersFollowTheNumberOfCoordinators(t *testing.T) {
	r := install(t, "runners: {replicas: 0}")
	cluster, root := r.clusterID(), r.sh("skerry token create --admin --agent root")

	// With the annotation, the rollback also replaces pod 0, while the others leave.
	r.upgrade("--set coordinators.replicas=3,coordinators.podAnnotations.revision=two")
	r.awaitMembers(cluster, 3)
	r.await("skerry cluster transfer-leadership skerry-coordinator-2")
	r.sh("helm rollback skerry 1 --wait")
	r.awaitMembers(cluster, 1)
	r.awaitAdminTokens(1)

	for _, n := range []int{3, 1, 3} {
		r.upgrade(fmt.Sprint("--set coordinators.replicas=", n))
		r.awaitMembers(cluster, n)
	}
	r.sh("kubectl exec skerry-coordinator-2 -- bash -c 'ls /var/lib/skerry/coordinator.removed-*/raft.db'")

	r.uninstall()
	r.reinstallOneOfThree(noRunners)
	r.awaitMembers(cluster, 3)
	r.awaitAdminTokens(3)
	r.sh("SKERRY_TOKEN=" + root + " skerry token list")
}

// These are the steps of docs/operate/kubernetes.md.
func TestLostVolumesNeverMakeASecondCluster(t *testing.T) {
	r := install(t, "coordinators: {replicas: 3}")
	cluster, ann := r.clusterID(), r.agent("ann")
	ann.Write(t, "a", "kept")
	readFile := "SKERRY_TOKEN=" + ann.token + " skerry file cat a"

	r.loseVolumes("skerry-coordinator-0")
	r.awaitMembers(cluster, 3)
	r.awaitAdminTokens(3)

	r.uninstall()
	r.sh("kubectl delete pvc data-skerry-coordinator-0")
	r.reinstallOneOfThree("")
	r.awaitMembers(cluster, 3)
	r.await(readFile, "kept")

	r.sh("skerry cluster snapshot cluster.snap")
	r.loseVolumes("skerry-coordinator-0", "skerry-coordinator-1", "skerry-coordinator-2")
	r.await("kubectl logs skerry-coordinator-0", "this release has the cluster "+cluster)
	r.sh(`kubectl patch secret skerry-coordinator-join -p '{"data": null}'
		kubectl wait --for condition=Ready --timeout 5m pod -l app.kubernetes.io/component=coordinator`)
	next := r.sh("kubectl exec skerry-coordinator-0 -- skerry cluster status --json | jq -r .clusterId")
	r.await("kubectl logs skerry-runner-0", "the peer belongs to cluster "+next+", but this host's data_dir to cluster "+cluster)
	r.sh(`kubectl cp cluster.snap skerry-coordinator-0:/tmp/
		kubectl exec skerry-coordinator-0 -- skerry cluster restore --force /tmp/cluster.snap
		kubectl exec skerry-runner-0 -- rm -r /var/lib/skerry/runnerd/tls`)
	r.replace("skerry-runner-0")
	r.connect()
	r.await(readFile, "kept")
	r.awaitAdminTokens(3)
}

func TestOneCoordinatorKeepsItsCluster(t *testing.T) {
	r := install(t, "")
	cluster := r.clusterID()
	r.uninstall()
	r.sh(`helm install skerry "$CHART" -f base.yaml --wait`)
	r.connect()
	r.awaitMembers(cluster, 1)
	r.awaitAdminTokens(1)

	r.sh(`kubectl patch secret skerry-coordinator-join -p '{"stringData": {"cluster-id": "cl_other"}}'`)
	r.await("kubectl logs skerry-coordinator-0", "its volume has cluster "+cluster+", but the Secrets have cl_other")
	r.sh(`kubectl wait --for condition=Ready=false --timeout 5m pod/skerry-coordinator-0
		kubectl patch secret skerry-coordinator-join -p '{"data": null}'`)
	r.awaitMembers(cluster, 1)

	r.loseVolumes("skerry-runner-0")
	r.await("kubectl logs skerry-runner-0", "already exists")
	r.sh("skerry runner remove --force skerry-runner-0")
	r.await("skerry sh true")

	r.sh("SKERRY_TOKEN=$(skerry token create --admin --agent root) skerry agent archive admin")
	r.replace("skerry-coordinator-0")
	r.connect()
}
