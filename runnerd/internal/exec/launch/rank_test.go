package launch

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/npu"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox"
)

func twoRanks(table string) *execution.Rank {
	chip := func(id, address, superDevice string) *skerryv1.RankDevice {
		d := &skerryv1.RankDevice{PhysicalId: id, Address: address}
		if table == superPodTable {
			d.SuperDeviceId, d.SuperPodId = superDevice, "7"
		}
		return d
	}
	return &execution.Rank{Index: 1, Size: 2, Table: table, Hosts: []*skerryv1.RankHost{
		{Runner: "node1", Address: "192.0.2.1", Port: 30001, Devices: []*skerryv1.RankDevice{chip("4", "198.18.0.4", "14"), chip("5", "198.18.0.5", "15")}},
		{Runner: "node_2", Address: "192.0.2.2", Port: 30002, Devices: []*skerryv1.RankDevice{chip("0", "198.18.1.0", "20"), chip("1", "198.18.1.1", "21")}},
	}}
}

func TestRankVariables(t *testing.T) {
	l := execution.Launch{Rank: twoRanks("1.0"), Devices: &execution.Devices{Count: 4}}
	want := map[string]string{
		"SKERRY_NODES": "2", "SKERRY_NODE_RANK": "1", "SKERRY_NODE_ADDR": "192.0.2.2", "SKERRY_HOSTS": "192.0.2.1,192.0.2.2", "SKERRY_PROCS_PER_NODE": "4", "SKERRY_WORLD_SIZE": "8",
		"MASTER_ADDR": "192.0.2.1", "MASTER_PORT": "30001", "PET_MASTER_ADDR": "192.0.2.1", "PET_MASTER_PORT": "30001", "PET_NNODES": "2", "PET_NODE_RANK": "1", "PET_NPROC_PER_NODE": "4",
		"GLOO_SOCKET_IFNAME": "eth1", "TP_SOCKET_IFNAME": "eth1", "HCCL_SOCKET_IFNAME": "eth1", "NCCL_SOCKET_IFNAME": "=eth1", "HCCL_IF_IP": "192.0.2.2", "VLLM_HOST_IP": "192.0.2.2",
		"RANK_TABLE_FILE": rankTablePath,
	}
	if got := rankVariables(l, "eth1"); !reflect.DeepEqual(got, want) {
		t.Errorf("%v", got)
	}
	l = execution.Launch{Rank: twoRanks("")}
	l.Rank.Hosts[0].Address = "2001:db8::1"
	if got := rankVariables(l, "eth1"); got["PET_MASTER_ADDR"] != "rank-0" || got["PET_NPROC_PER_NODE"] != "1" || got["RANK_TABLE_FILE"] != "" {
		t.Errorf("IPv6, no chips and no table: %v", got)
	}
}

func TestRankHookKeepsTheAgentsVariables(t *testing.T) {
	r := &request{Launch: execution.Launch{Rank: twoRanks(""), Env: map[string]string{"MASTER_PORT": "1"}}}
	p := r.policy()
	if err := rankHook().apply(r, &p); err != nil || p.Env["MASTER_PORT"] != "1" || p.Env["PET_NNODES"] != "2" || len(r.Env) != 1 {
		t.Errorf("%v, %v", p.Env, err)
	}
	r.Rank.Hosts, p = nil, sandbox.Policy{} // as the journal has it
	if err := rankHook().apply(r, &p); err != nil || p.Hostname != "rank-1" {
		t.Errorf("after a restart: %q, %v", p.Hostname, err)
	}
}

func TestRankGrace(t *testing.T) {
	for _, c := range []struct {
		size                        int
		runner, manifest, own, want time.Duration
	}{
		{1, time.Minute, 0, 0, time.Minute}, {2, time.Minute, 0, 0, 5 * time.Second}, {2, time.Second, 0, 0, time.Second},
		{2, time.Second, time.Minute, 0, time.Minute}, {2, time.Second, time.Minute, time.Hour, time.Hour},
	} {
		l := &Launcher{cfg: Config{Settings: func() Settings { return Settings{Grace: c.runner} }, ExecutionDir: func(string) string { return "" }}}
		// An instance's command needs no sandbox.
		spec, err := l.Spec(t.Context(), "", nil, execution.Launch{Instance: &execution.Instance{}, Rank: &execution.Rank{Size: c.size}, Job: &execution.Job{Grace: c.manifest}, Grace: c.own})
		if err != nil || spec.Grace != c.want || spec.MainFirst != (c.own > 0) {
			t.Errorf("%+v: %v, %v", c, spec.Grace, err)
		}
	}
}

func TestHostsFile(t *testing.T) {
	r := &request{Launch: execution.Launch{Rank: twoRanks("")}}
	for runner, alias := range map[string]string{"n2.example": " n2.example", "2b": " 2b", "node_2": "", "localhost": "", "rank-0": "", "10.0.0.1": "", "7": "", "a\nb": "", "a-": ""} {
		r.Rank.Hosts[1].Runner = runner
		if got, err := rankHostsFile(r); err != nil || !strings.Contains(string(got), "\n192.0.2.1 rank-0 node1\n::ffff:192.0.2.1 rank-0-mapped\n192.0.2.2 rank-1"+alias+"\n") {
			t.Errorf("%q: %q, %v", runner, got, err)
		}
	}
	r.Rank.Hosts[1].Address = "fe80::1%x\n192.0.2.9 other"
	if got, err := rankHostsFile(r); err == nil {
		t.Errorf("%q", got)
	}
}

func TestRankTable(t *testing.T) {
	for version, want := range map[string]string{
		"1.0": `{"status":"completed","version":"1.0","server_count":"2","server_list":[` +
			`{"server_id":"node_000","host_ip":"192.0.2.1","device":[{"device_id":"4","device_ip":"198.18.0.4","rank_id":"0"},{"device_id":"5","device_ip":"198.18.0.5","rank_id":"1"}]},` +
			`{"server_id":"node_001","host_ip":"192.0.2.2","device":[{"device_id":"0","device_ip":"198.18.1.0","rank_id":"2"},{"device_id":"1","device_ip":"198.18.1.1","rank_id":"3"}]}]}`,
		"1.2": `{"device_id":"1","super_device_id":"21","device_ip":"198.18.1.1","rank_id":"3"}]}],` +
			`"super_pod_list":[{"super_pod_id":"7","server_list":[{"server_id":"node_000"},{"server_id":"node_001"}]}]}`,
	} {
		text, err := rankTable(twoRanks(version))
		var got bytes.Buffer
		if err != nil || json.Compact(&got, text) != nil || !strings.HasSuffix(got.String(), want) {
			t.Errorf("%s: %s, %v", version, &got, err)
		}
	}
	rank := twoRanks("1.2")
	rank.Hosts[1].Devices[0].Address = ""
	if _, err := rankTable(rank); err != nil {
		t.Errorf("one SuperPoD needs no addresses: %v", err)
	}
	rank.Hosts[1].Devices[1].SuperPodId = "8"
	if _, err := rankTable(rank); err == nil || !strings.Contains(err.Error(), "spans 2 SuperPoDs, and a chip of rank 1 has no address") {
		t.Errorf("two SuperPoDs: %v", err)
	}
}

func TestRankNeedsAlsoApplyInAnImage(t *testing.T) {
	conf := npu.Mount{Host: "/etc/hccn.conf", Sandbox: "/etc/hccn.conf"}
	n := npu.Needs{Paths: map[string][]string{"PATH": {"/smi"}}, InImage: &npu.Needs{}, Rank: npu.RankNeeds{Mounts: []npu.Mount{conf}, Path: []string{"/tools"}}}
	got := withRankNeeds(n)
	if !slices.Equal(got.Paths["PATH"], []string{"/smi", "/tools"}) || !slices.Equal(got.InImage.Paths["PATH"], []string{"/tools"}) ||
		!slices.Contains(got.Mounts, conf) || !slices.Contains(got.InImage.Mounts, conf) || len(n.Paths["PATH"]) != 1 || n.InImage.Mounts != nil {
		t.Errorf("%+v, %+v", got, got.InImage)
	}
}

func TestChooseLink(t *testing.T) {
	link := func(name, address string) Link { return Link{name, netip.MustParseAddr(address)} }
	links := []Link{link("lo", "127.0.0.1"), link("six", "2001:db8::6"), link("eth0", "10.0.0.1"), link("eth1", "2001:db8::1"), link("eth1", "10.0.1.1")}
	for _, c := range []struct {
		links             []Link
		name, route, want string
	}{
		{links, "eth1", "eth0", "10.0.1.1"}, {links, "six", "eth0", "2001:db8::6"}, {links, "lo", "eth0", "127.0.0.1"}, {links, "eth9", "eth0", ""},
		{links, "", "eth1", "10.0.1.1"}, {links, "", "", "10.0.0.1"}, {links, "", "gone", "10.0.0.1"},
		{links[:2], "", "", "2001:db8::6"}, {links[:1], "", "", "127.0.0.1"}, {nil, "", "", ""},
	} {
		if got, err := chooseLink(c.links, c.name, c.route); (err != nil) != (c.want == "") || err == nil && got.Address.String() != c.want {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}

const routes = `Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
tun0	00000000	0100080A	0003	0	0	0	00000080	0	0	0
eth0	00000000	0100000A	0003	0	0	600	00000000	0	0	0
eth1	00000000	0101000A	0003	0	0	100	00000000	0	0	0
eth2	0002000A	00000000	0001	0	0	0	00FFFFFF	0	0	0
`

func FuzzDefaultRoute(f *testing.F) {
	if got := defaultRoute(routes); got != "eth1" {
		f.Errorf("got %q", got)
	}
	f.Add(routes)
	f.Fuzz(func(t *testing.T, table string) {
		if name := defaultRoute(table); name != "" && !slices.Contains(strings.Fields(table), name) {
			t.Errorf("got %q", name)
		}
	})
}
