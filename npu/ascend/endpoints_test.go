package ascend

import (
	"context"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"skerry.internal/npu"
)

const spodInfo = "\tSDID                           : 12648449\n\tSuper Pod Size                 : 384\n\tSuper Pod ID                   : 3\n\tServer Index                   : 3\n"

// networkedHost has chip 2 in hccn.conf, chip 3 only in hccn_tool, and no address for chip 4.
func networkedHost(t *testing.T) (host, []npu.Device) {
	h := newHost(t)
	h.write("etc/hccn.conf", "\ufeffaddress_2=192.0.2.2\r\nnetmask_2=255.255.255.0\r\naddress_12=192.0.2.12\r\n")
	h.script(`case "$*" in "info -t spod-info -i 1 -c "?) printf 'SDID : 1%s\nSuper Pod ID : 7\n' "$7";; *) echo 'This device does not support querying spod-info.';; esac`)
	tool := `#!/bin/sh
case "$*" in "-i 2 -ip -g") echo ipaddr:192.0.2.99;; "-i 3 -ip -g") printf 'ipaddr:192.0.2.3\nnetmask:255.255.255.0\n';; *) echo 'Get ipconf failed'; exit 1;; esac`
	if err := os.Mkdir(h.Driver+"/tools", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(h.Driver+"/tools/hccn_tool", []byte(tool), 0o755); err != nil {
		t.Fatal(err)
	}
	return h, []npu.Device{{ID: "ascend2", Card: 1, Chip: 0, Physical: 2}, {ID: "ascend3", Card: 1, Chip: 1, Logic: 1, Physical: 3}, {ID: "ascend4", Card: 2, Logic: 2, Physical: 4}}
}

func TestEndpoints(t *testing.T) {
	h, devices := networkedHost(t)
	d := New(h.Config)
	got, err := d.Endpoints(t.Context(), devices, false)
	if want := []npu.Endpoint{{Address: "192.0.2.2"}, {Address: "192.0.2.3"}, {}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
	got, err = d.Endpoints(t.Context(), devices[:2], true)
	if want := []npu.Endpoint{{Address: "192.0.2.2", SuperDevice: "10", SuperPod: "7"}, {Address: "192.0.2.3", SuperDevice: "11", SuperPod: "7"}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
	if _, err = d.Endpoints(t.Context(), devices, true); err == nil || !strings.Contains(err.Error(), "no SDID or Super Pod ID for ascend4") {
		t.Errorf("a chip outside a SuperPoD: %v", err)
	}
	h.SMI += "-missing"
	if _, err = New(h.Config).Endpoints(t.Context(), devices, true); err == nil || !strings.Contains(err.Error(), "TOOL_MISSING") || strings.Contains(err.Error(), h.SMI) {
		t.Errorf("without npu-smi: %v", err)
	}
	h.write("etc/hccn.conf", "\naddress_2=192.0.2\n")
	if _, err = d.Endpoints(t.Context(), devices, false); err == nil || !strings.Contains(err.Error(), "line 2 of the runner's hccn.conf: address_2") {
		t.Errorf("a bad address: %v", err)
	}
}

// An isolated driver must not open a chip in the daemon's mount namespace.
func TestEndpointsInIsolation(t *testing.T) {
	h, devices := networkedHost(t)
	var ran []string
	h.Isolation = &Isolation{Probe: func(ctx context.Context, d npu.Driver, dev npu.Device) *npu.Fault {
		probe := d.Probe(dev)
		ran = append(ran, strings.Join(probe.Argv[1:], " "))
		out, _ := exec.CommandContext(ctx, probe.Argv[0], probe.Argv[1:]...).Output()
		return probe.Judge(0, out)
	}}
	got, err := New(h.Config).Endpoints(t.Context(), devices[1:2], true)
	if want := []npu.Endpoint{{Address: "192.0.2.3", SuperDevice: "10", SuperPod: "7"}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
	if want := []string{"-i 3 -ip -g", "info -t spod-info -i 1 -c 0"}; !slices.Equal(ran, want) {
		t.Errorf("ran %q", ran)
	}
}

func TestRankNeeds(t *testing.T) {
	if got := New(newHost(t).Config).rankNeeds(); !reflect.DeepEqual(got, npu.RankNeeds{}) {
		t.Errorf("a host without the files: %v", got)
	}
	h, _ := networkedHost(t)
	want := npu.RankNeeds{Mounts: []npu.Mount{{Host: h.Etc + "/hccn.conf", Sandbox: "/etc/hccn.conf"}}, Path: []string{h.Driver + "/tools"}}
	if got := New(h.Config).rankNeeds(); !reflect.DeepEqual(got, want) {
		t.Errorf("%v", got)
	}
}

func TestParseHCCN(t *testing.T) {
	got, err := parseHCCN("# address_0=192.0.2.1\r Address_1 = \"192.0.2.2\" # rack 4\naddress_2=\naddress_3=0.0.0.0\nIPv6address_4=2001:db8::4\n" +
		"address_5=192.0.2.5\naddress_5=192.0.2.6\nnetdetect_6=192.0.2.7\naddress_-1=192.0.2.8")
	if want := map[npu.PhysicalID]string{1: "192.0.2.2", 2: "", 3: "", 5: "192.0.2.6"}; err != nil || !maps.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
}

func TestParseSuperPod(t *testing.T) {
	for text, want := range map[string][2]string{spodInfo: {"12648449", "3"}, "SDID : 0\nSuper Pod ID : 4294967295": {"0", ""}, "SDID : NA\nSuper Pod ID : -1": {}} {
		if device, pod := parseSuperPod(text); [2]string{device, pod} != want {
			t.Errorf("%q: %q, %q", text, device, pod)
		}
	}
}

func FuzzEndpointParsers(f *testing.F) {
	for _, seed := range []string{spodInfo, "address_0=192.0.2.1\nnetmask_0=255.0.0.0\n", "ipaddr:192.0.2.80\n", "address_1=fe80::1%a\"b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		addresses, _ := parseHCCN(text)
		for _, a := range append(slices.Collect(maps.Values(addresses)), parseAddress(fieldOf(text, "ipaddr"))) {
			if parsed, err := netip.ParseAddr(a); a != "" && (err != nil || parsed.Zone() != "" || parsed.IsUnspecified()) {
				t.Errorf("address %q", a)
			}
		}
		device, pod := parseSuperPod(text)
		for _, id := range []string{device, pod} {
			if _, err := strconv.ParseUint(id, 10, 32); id != "" && err != nil {
				t.Errorf("id %q", id)
			}
		}
	})
}
