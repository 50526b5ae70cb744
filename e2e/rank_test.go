package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A gang of one has all that a rank's sandbox has.
func TestRankSandbox(t *testing.T) {
	t.Parallel()
	withEachBackend(t, hostPolicy+"npu: {drivers: [fake], fake: 2}\n", func(t *testing.T, d *dev) {
		d.awaitChips(t, "ff")
		c := d.admin()
		const describe = `python3 -c 'import socket as s; print(s.gethostname(), s.gethostbyname(s.gethostname()), s.gethostbyname("local"))'
			ip -j addr | grep -c "\"local\":\"$MASTER_ADDR\""; echo $PET_NNODES $PET_NPROC_PER_NODE $GLOO_SOCKET_IFNAME $((MASTER_PORT >= 29500))`
		c.prints(t, &skerryv1.RunOptions{Nodes: 1}, describe, "rank-0 127.0.0.1 127.0.0.1\n1\n1 1 lo 1\n")
		c.prints(t, &skerryv1.RunOptions{Nodes: 1, Npu: 2, Network: "fabric", Env: map[string]string{"GLOO_SOCKET_IFNAME": "own"}}, describe, "rank-0 127.0.0.1 127.0.0.1\n1\n1 2 own 1\n")
		c.prints(t, nil, "hostname; grep -c rank /etc/hosts || echo ${PET_NNODES-unset}", "skerry\n0\nunset\n")
		for version, want := range map[string]string{"1.0": "1.0 [map[device_id:0 device_ip:198.18.0.1 rank_id:0] map[device_id:1 device_ip:198.18.0.2 rank_id:1]]",
			"1.2": "1.2 [map[device_id:0 device_ip:198.18.0.1 rank_id:0 super_device_id:0] map[device_id:1 device_ip:198.18.0.2 rank_id:1 super_device_id:1]]"} {
			e := c.wait(t, c.start(t, `[ ! -L $RANK_TABLE_FILE ] && cat $RANK_TABLE_FILE`, &skerryv1.RunOptions{Nodes: 1, Npu: 2, RankTable: version}).Id)
			var table struct {
				Version string
				Servers [1]struct{ Device []map[string]string } `json:"server_list"`
			}
			if err := json.Unmarshal([]byte(e.Stdout.GetText()), &table); err != nil || fmt.Sprint(table.Version, " ", table.Servers[0].Device) != want {
				t.Errorf("%v: %v", e, err)
			}
		}
	})
}

func TestRankInAnImage(t *testing.T) {
	t.Parallel()
	m := newMachines(t, hostPolicy, "--fake-npus", "1")
	o := &skerryv1.RunOptions{Image: m.load("box", imagetest.Bash(t)), Nodes: 1, Npu: 1, RankTable: "1.0", Network: "fabric"}
	m.client().prints(t, o, "hostname; cat /etc/hostname; hostname -i; grep -c device_id $RANK_TABLE_FILE", "rank-0\nrank-0\n127.0.0.1\n1\n")
}

func TestManifestGrantsTheHostNetwork(t *testing.T) {
	t.Parallel()
	manifests, address := t.TempDir(), servePage(t, "127.0.0.1:0")
	for id, nodes := range map[string]string{"gang": "nodes: {max: 2, network: fabric, rank_table: 1.2}", "lacking": "nodes: {count: 2, network: absent}", "plain": ""} {
		writeFile(t, filepath.Join(manifests, id+".yaml"), "id: "+id+"\nlabel: A\ndescription: A\nargv: [bash, '${file:run.sh}']\nfiles: [run.sh]\nchips: {count: 1}\ntime_limit: 1m\n"+nodes)
	}
	writeFile(t, filepath.Join(manifests, "run.sh"), "echo $PET_NNODES; grep -c super_pod_id $RANK_TABLE_FILE; "+getDirectly(address))
	d := newDevWith(t, []string{"--runner-config", writeFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), hostPolicy+"npu: {drivers: [fake], fake: 1, workloads: "+manifests+"}\n")})
	d.awaitChips(t, "f")
	ann, _ := d.agent("ann")
	var listed []string
	for _, w := range succeed(t, ann.npu.ListWorkloads, &skerryv1.ListWorkloadsRequest{}).Workloads {
		listed = append(listed, fmt.Sprintf("%s %d-%d %s;", w.Id, w.MinNodes, w.MaxNodes, w.Unavailable))
	}
	wantTexts(t, strings.Join(listed, "\n"), "gang 1-2 ;", "plain 0-0 ;", "lacking 2-2 the runner has no network policy absent with host: true;")
	refuse(t, ann.npu.SubmitJob, &skerryv1.SubmitJobRequest{WorkloadId: "plain", Nodes: 2, Runner: "local"}, problem.InvalidArgument, "runs on one node")
	job := ann.job(t, ann.submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "gang"}).Id)
	if e := job.Execution; e.Stdout.GetText() != "1\n1\nthe page\n" || e.Command.Network != "fabric" || e.Command.Nodes != 1 || !strings.HasSuffix(e.Tier, "+host-network") {
		t.Errorf("%v", job)
	}
}
