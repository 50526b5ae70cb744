package devices

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A gang of one has all that a rank's sandbox has.
func TestRankSandbox(t *testing.T) {
	t.Parallel()
	devtest.WithEachBackend(t, devtest.HostPolicy+"npu: {drivers: [fake], fake: 2}\n", func(t *testing.T, d *devtest.Dev) {
		d.AwaitChips(t, "ff")
		c := d.Admin()
		const describe = `python3 -c 'import socket as s; print(s.gethostname(), s.gethostbyname(s.gethostname()), s.gethostbyname("local"))'
			ip -j addr | grep -c "\"local\":\"$MASTER_ADDR\""; echo $PET_NNODES $PET_NPROC_PER_NODE $GLOO_SOCKET_IFNAME $((MASTER_PORT >= 29500))`
		c.Prints(t, &skerryv1.RunOptions{Nodes: 1}, describe, "rank-0 127.0.0.1 127.0.0.1\n1\n1 1 lo 1\n")
		c.Prints(t, &skerryv1.RunOptions{Nodes: 1, Npu: 2, Network: "fabric", Env: map[string]string{"GLOO_SOCKET_IFNAME": "own"}}, describe, "rank-0 127.0.0.1 127.0.0.1\n1\n1 2 own 1\n")
		c.Prints(t, nil, "hostname; grep -c rank /etc/hosts || echo ${PET_NNODES-unset}", "skerry\n0\nunset\n")
		for version, want := range map[string]string{"1.0": "1.0 [map[device_id:0 device_ip:198.18.0.1 rank_id:0] map[device_id:1 device_ip:198.18.0.2 rank_id:1]]",
			"1.2": "1.2 [map[device_id:0 device_ip:198.18.0.1 rank_id:0 super_device_id:0] map[device_id:1 device_ip:198.18.0.2 rank_id:1 super_device_id:1]]"} {
			e := c.Wait(t, c.Start(t, `[ ! -L $RANK_TABLE_FILE ] && cat $RANK_TABLE_FILE`, &skerryv1.RunOptions{Nodes: 1, Npu: 2, RankTable: version}).Id)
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
	m := devtest.NewMachines(t, devtest.HostPolicy, "--fake-npus", "1")
	o := &skerryv1.RunOptions{Image: m.Load("box", imagetest.Bash(t)), Nodes: 1, Npu: 1, RankTable: "1.0", Network: "fabric"}
	m.Client().Prints(t, o, "hostname; cat /etc/hostname; hostname -i; grep -c device_id $RANK_TABLE_FILE", "rank-0\nrank-0\n127.0.0.1\n1\n")
}

func TestManifestGrantsTheHostNetwork(t *testing.T) {
	t.Parallel()
	manifests, address := t.TempDir(), devtest.ServePage(t, "127.0.0.1:0")
	for id, nodes := range map[string]string{"gang": "nodes: {max: 2, network: fabric, rank_table: 1.2}", "lacking": "nodes: {count: 2, network: absent}", "plain": ""} {
		devtest.WriteFile(t, filepath.Join(manifests, id+".yaml"), "id: "+id+"\nlabel: A\ndescription: A\nargv: [bash, '${file:run.sh}']\nfiles: [run.sh]\nchips: {count: 1}\ntime_limit: 1m\n"+nodes)
	}
	devtest.WriteFile(t, filepath.Join(manifests, "run.sh"), "echo $PET_NNODES; grep -c super_pod_id $RANK_TABLE_FILE; "+devtest.GetDirectly(address))
	d := devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), devtest.HostPolicy+"npu: {drivers: [fake], fake: 1, workloads: "+manifests+"}\n")})
	d.AwaitChips(t, "f")
	ann, _ := d.Agent("ann")
	var listed []string
	for _, w := range devtest.Succeed(t, ann.NPU.ListWorkloads, &skerryv1.ListWorkloadsRequest{}).Workloads {
		listed = append(listed, fmt.Sprintf("%s %d-%d %s;", w.Id, w.MinNodes, w.MaxNodes, w.Unavailable))
	}
	devtest.WantTexts(t, strings.Join(listed, "\n"), "gang 1-2 ;", "plain 0-0 ;", "lacking 2-2 the runner has no network policy absent with host: true;")
	devtest.Refuse(t, ann.NPU.SubmitJob, &skerryv1.SubmitJobRequest{WorkloadId: "plain", Nodes: 2, Runner: "local"}, problem.InvalidArgument, "runs on one node")
	job := awaitJob(t, ann, ann.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "gang"}).Id)
	if e := job.Execution; e.Stdout.GetText() != "1\n1\nthe page\n" || e.Command.Network != "fabric" || e.Command.Nodes != 1 || !strings.HasSuffix(e.Tier, "+host-network") {
		t.Errorf("%v", job)
	}
}
