package launch

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"skerry.internal/npu"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
)

const (
	rankTablePath = "/run/skerry/rank_table.json"
	// superPodTable is the version that has the ids of an A3 SuperPoD.
	superPodTable = "1.2"
)

// rankDevices describes the leased chips. Only a rank table makes it run the vendor's tools.
func (l *Launcher) rankDevices(ctx context.Context, id string, rank *execution.Rank) (out []*skerryv1.RankDevice, err error) {
	lease, _ := l.cfg.Devices.Lease(id)
	endpoints := make([]npu.Endpoint, len(lease.Devices))
	if rank.Table != "" {
		if endpoints, err = l.cfg.Devices.Endpoints(ctx, id, rank.Table == superPodTable); err != nil {
			return nil, refuse("rank table %s: %v; leave out rank_table, or use another version", rank.Table, err)
		}
	}
	for i, d := range lease.Devices {
		e := endpoints[i]
		if rank.Table != "" && d.Physical == npu.Unknown {
			return nil, refuse("rank table %s: the physical id of %s is unknown; leave out rank_table", rank.Table, d.ID)
		}
		if rank.Table != "" && rank.Table != superPodTable && rank.Size > 1 && e.Address == "" {
			return nil, refuse("rank table %s: neither hccn.conf nor hccn_tool has an address for %s; ask the operator to configure it", rank.Table, d.ID)
		}
		device := &skerryv1.RankDevice{Address: e.Address, SuperDeviceId: e.SuperDevice, SuperPodId: e.SuperPod}
		if d.Physical != npu.Unknown {
			device.PhysicalId = strconv.Itoa(int(d.Physical))
		}
		out = append(out, device)
	}
	return out, nil
}

// table is HCCL's rank table. It writes numbers as strings.
type table struct {
	Status  string        `json:"status"`
	Version string        `json:"version"`
	Count   int           `json:"server_count,string"`
	Servers []tableServer `json:"server_list"`
	Pods    []tablePod    `json:"super_pod_list,omitempty"`
}

type tableServer struct {
	ID      string        `json:"server_id"`
	Address string        `json:"host_ip,omitempty"`
	Devices []tableDevice `json:"device,omitempty"`
}

type tableDevice struct {
	ID          string `json:"device_id"`
	SuperDevice string `json:"super_device_id,omitempty"`
	Address     string `json:"device_ip,omitempty"`
	Rank        int    `json:"rank_id,string"`
}

type tablePod struct {
	ID      string        `json:"super_pod_id"`
	Servers []tableServer `json:"server_list"`
}

// rankTable numbers the chips as torchrun and msrun number their workers.
func rankTable(rank *execution.Rank) ([]byte, error) {
	t := table{Status: "completed", Version: rank.Table, Count: len(rank.Hosts)}
	next, unaddressed := 0, -1
	for i, h := range rank.Hosts {
		server := tableServer{ID: fmt.Sprintf("node_%03d", i), Address: h.GetAddress()} // sorts like the ranks
		pod := ""
		for _, d := range h.GetDevices() {
			server.Devices = append(server.Devices, tableDevice{d.GetPhysicalId(), d.GetSuperDeviceId(), d.GetAddress(), next})
			next, pod = next+1, d.GetSuperPodId()
			if d.GetAddress() == "" {
				unaddressed = i
			}
		}
		if t.Servers = append(t.Servers, server); rank.Table == superPodTable {
			t.addToPod(pod, server.ID)
		}
	}
	if len(t.Pods) > 1 && unaddressed >= 0 {
		return nil, refuse("rank table %s: the gang spans %d SuperPoDs, and a chip of rank %d has no address; select the runners of one SuperPoD", rank.Table, len(t.Pods), unaddressed)
	}
	return json.MarshalIndent(t, "", "  ")
}

func (t *table) addToPod(pod, server string) {
	i := slices.IndexFunc(t.Pods, func(p tablePod) bool { return p.ID == pod })
	if i < 0 {
		i, t.Pods = len(t.Pods), append(t.Pods, tablePod{ID: pod})
	}
	t.Pods[i].Servers = append(t.Pods[i].Servers, tableServer{ID: server})
}
