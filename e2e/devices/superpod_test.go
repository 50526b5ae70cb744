package devices

import (
	"fmt"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/npu/nputest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// superPodCluster has A3 runners with one card each. labelled says whether they have the label superpod.
func superPodCluster(t *testing.T, pods map[string]int, labelled bool) *devtest.Apart {
	a := devtest.NewApart(t, "")
	a.More = map[string]string{}
	for name, pod := range pods {
		server := nputest.NewAscend(t, nputest.A3, 0, 1)
		server.Set(nputest.Settings{SuperPod: pod})
		a.More[name] = "network: {policies: {fabric: {host: true, interface: lo, public: true}}}\n" + ascendConfig(server)
		if labelled {
			a.More[name] += fmt.Sprintf("labels: {superpod: hall%d}\n", pod)
		}
		a.Node(name)
	}
	for name := range pods {
		awaitFreeChips(a, name, 2)
	}
	return a
}

// showSuperPod prints a rank's number, its host name, its first chip's rank_id, and the SuperPoD that the table and npu-smi give it.
// It writes the line at once, because another rank's output can split a line that pauses.
const showSuperPod = `python3 -c 'import json, os, socket, sys
table, rank = json.load(open(os.environ["RANK_TABLE_FILE"])), int(os.environ["SKERRY_NODE_RANK"])
server = table["server_list"][rank]
pod, = [p["super_pod_id"] for p in table["super_pod_list"] if {"server_id": server["server_id"]} in p["server_list"]]
print(rank, socket.gethostname(), server["device"][0]["rank_id"], pod, sys.argv[1])' \
	"$(npu-smi info -t spod-info -i 0 -c 0 | sed -n 's/.*Super Pod ID *: //p')"`

// wantSuperPods runs a gang with rank 0 on the runner a, and takes the SuperPoD of each rank.
func wantSuperPods(a *devtest.Apart, c *devtest.Client, pods map[string]int, want ...int) {
	a.T.Helper()
	for name := range pods {
		awaitFreeChips(a, name, 2)
	}
	options := &skerryv1.RunOptions{Runner: "a", Nodes: uint32(len(want)), Npu: 2, Network: "fabric", RankTable: "1.2"}
	e := c.Wait(a.T, c.Start(a.T, showSuperPod, options).Id)
	devtest.WantState(a.T, e, "completed", "exited")
	var lines strings.Builder
	for rank, pod := range want {
		fmt.Fprintf(&lines, "[rank %[1]d] %[1]d rank-%[1]d %[2]d %[3]d %[3]d\n", rank, 2*rank, pod)
		if runner := e.Ranks[rank].Runner; pods[runner] != pod {
			a.T.Errorf("rank %d ran on %s", rank, runner)
		}
	}
	if got := sortedLines(e.Stdout.GetText()); got != lines.String() {
		a.T.Errorf("got\n%swant\n%s", got, &lines)
	}
}

func TestRanksAreGroupedBySuperPod(t *testing.T) {
	t.Parallel()
	pods := map[string]int{"a": 1, "b": 2, "c": 1, "d": 2}
	a := superPodCluster(t, pods, false)
	ada := a.Mover("ada").Client
	wantSuperPods(a, ada, pods, 1, 1, 2, 2)
	wantSuperPods(a, ada, pods, 1, 1) // the leader now knows them
}

func TestAGangPrefersTheLabelledSuperPod(t *testing.T) {
	t.Parallel()
	pods := map[string]int{"a": 1, "b": 2, "c": 1}
	a := superPodCluster(t, pods, true)
	wantSuperPods(a, a.Mover("ada").Client, pods, 1, 1)
}
