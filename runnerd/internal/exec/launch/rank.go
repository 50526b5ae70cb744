package launch

import (
	"context"
	cryptorand "crypto/rand"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/exec/ranks"
	"skerry.internal/sandbox"
)

const (
	// Rendezvous ports are above those of Ray's workers and below Linux's ephemeral range.
	firstRankPort, lastRankPort = 29500, 32767
	// defaultRankGrace limits how long a failed gang holds its chips, unless its request or manifest has a grace.
	defaultRankGrace = 5 * time.Second
)

var (
	_ execution.RankLauncher = (*Launcher)(nil)
	_ ranks.DeviceQueue      = (*Launcher)(nil)
)

// RankHost implements execution.RankLauncher.
func (l *Launcher) RankHost(ctx context.Context, id string, launch execution.Launch) (host *skerryv1.RankHost, err error) {
	for _, name := range launch.Attachments.Volumes { // no other rank may start if this one cannot
		if _, err := l.cfg.Settings().volume(name, launch.Attachments.Project, l.cfg.Log); err != nil {
			return nil, err
		}
	}
	host = &skerryv1.RankHost{Address: "127.0.0.1", Port: firstRankPort, Token: cryptorand.Text()}
	if launch.Devices != nil {
		if host.Devices, err = l.rankDevices(ctx, id, launch.Rank); err != nil {
			return nil, err
		}
	}
	if !launch.HostNetwork {
		return host, nil
	}
	r := &request{Launch: launch, settings: l.cfg.Settings()}
	policy, err := r.hostPolicy()
	if err != nil {
		return nil, err
	}
	link, err := FindLink(policy.Interface)
	if err != nil {
		return nil, refuse("network policy %s: %v; ask the operator to check network.policies.%[1]s.interface", launch.Network, err)
	}
	host.Address, host.Interface = link.Address.String(), link.Name
	host.Port, err = freePort()
	return host, err
}

// freePort chooses at random, because nothing reserves the port until the command binds it.
func freePort() (port uint32, err error) {
	for range 100 {
		port = firstRankPort + rand.Uint32N(lastRankPort-firstRankPort+1)
		var l net.Listener
		if l, err = net.Listen("tcp", fmt.Sprint(":", port)); err == nil {
			return port, l.Close()
		}
	}
	return 0, refuse("the runner has no free port from %d to %d: %v", firstRankPort, lastRankPort, err)
}

// rankHook gives a rank its host name and variables.
func rankHook() hook {
	return hook{apply: func(r *request, p *sandbox.Policy) (err error) {
		p.Hostname = rankName(r.Rank.Index)
		if len(r.Rank.Hosts) == 0 { // a later daemon creates the container, and the supervisor has the variables
			return nil
		}
		device := "lo"
		if r.HostNetwork {
			if device, err = interfaceWith(r.Rank.Hosts[r.Rank.Index].GetAddress()); err != nil {
				return err
			}
		}
		env := rankVariables(r.Launch, device)
		maps.Copy(env, p.Env)
		p.Env, p.Paths = env, extendPath(p.Paths, "/usr/sbin", "/sbin") // msrun runs ip
		if r.Rank.Table != "" {                                         // with a table, torch_npu warns that a shorter time may not suffice
			p.EnvDefaults = map[string]string{"HCCL_CONNECT_TIMEOUT": "300"}
		}
		return nil
	}}
}

// rankVariables takes the name of the rank's network interface.
func rankVariables(l execution.Launch, device string) map[string]string {
	rank, processes := l.Rank, 1
	if l.Devices != nil {
		processes = l.Devices.Count
	}
	var addresses []string
	for _, h := range rank.Hosts {
		addresses = append(addresses, h.GetAddress())
	}
	size, index, each := strconv.Itoa(rank.Size), strconv.Itoa(rank.Index), strconv.Itoa(processes)
	own, master, port := addresses[rank.Index], addresses[0], fmt.Sprint(rank.Hosts[0].GetPort())
	env := map[string]string{
		"SKERRY_NODES": size, "SKERRY_NODE_RANK": index, "SKERRY_NODE_ADDR": own, "SKERRY_HOSTS": strings.Join(addresses, ","),
		"SKERRY_PROCS_PER_NODE": each, "SKERRY_WORLD_SIZE": strconv.Itoa(rank.Size * processes),
		"MASTER_ADDR": master, "MASTER_PORT": port,
		"PET_NNODES": size, "PET_NODE_RANK": index, "PET_NPROC_PER_NODE": each, "PET_MASTER_ADDR": master, "PET_MASTER_PORT": port,
		"GLOO_SOCKET_IFNAME": device, "TP_SOCKET_IFNAME": device, "HCCL_SOCKET_IFNAME": device, "HCCL_IF_IP": own, "VLLM_HOST_IP": own,
		"NCCL_SOCKET_IFNAME": "=" + device, // otherwise it is a prefix
	}
	if strings.Contains(master, ":") { // torchrun appends the port without brackets
		env["PET_MASTER_ADDR"] = rankName(0)
	}
	if rank.Table != "" {
		env["RANK_TABLE_FILE"] = rankTablePath
	}
	return env
}
