package sitecheck

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/base/netfallback"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const fixDevices = "drain the runner, or get a node from the pool's scheduler, and run runnerd doctor --npu there"

// lease is how many devices one command gets.
func (t *trial) lease() uint32 {
	n := deviceCount(t.host)
	if t.target.pool != nil {
		n = t.target.pool.Npus
	}
	n -= min(n, t.busy)
	return min(n, *cmp.Or(t.options.Devices, &n))
}

// inventory fails if a device is missing or has a fault.
func (t *trial) inventory(ctx context.Context) error {
	list, err := instanceio.Call(asAdmin(ctx), t.api.NPU.ListDevices, &skerryv1.ListDevicesRequest{Runner: t.host.Name})
	if err != nil && problem.Of(err).GetReason() != problem.Unsupported {
		return err
	}
	faults := slices.Sorted(maps.Values(list.GetFaults()))
	for _, d := range list.GetDevices() {
		switch d.State {
		case "withdrawn", "quarantined":
			faults = append(faults, d.Id+" is "+d.State+": "+d.Fault)
		case "busy":
			t.busy++
		}
	}
	switch found, promised := len(list.GetDevices()), int(t.target.pool.GetNpus()); {
	case len(faults) > 0:
		return Failed.because("", "%s", strings.Join(faults, "; "))
	case found < promised:
		return Failed.because("check the pool's gres and devices, and npu.drivers in its runnerd_config", "the pilot has %d of the pool's %d devices", found, promised)
	case found == 0:
		return Skipped.because("check npu.drivers if the host has some", "the runner has no devices")
	}
	return t.learnHost(ctx, t.host.Name)
}

// devices runs the workload that runnerd doctor --npu uses.
func (t *trial) devices(ctx context.Context) (string, error) {
	if n := t.options.Devices; n != nil && *n == 0 {
		return "", Skipped.because("omit --devices", "no devices were requested")
	}
	if err := t.inventory(ctx); err != nil {
		return "", err
	}
	if t.lease() == 0 {
		return "", NotRun.because("see skerry npu devices, and a pool's key devices", "none of the host's devices is offered")
	}
	res, err := instanceio.Call(ctx, t.api.NPU.SubmitJob, &skerryv1.SubmitJobRequest{Runner: t.home, WorkloadId: "npu.smoke_test", Devices: t.lease(),
		EnvironmentId: t.options.Environment, IdempotencyKey: nonce()})
	if problem.Of(err).GetField() == "devices" {
		return "", NotRun.because("choose a count with --devices", "%s", findingOf(err).detail)
	}
	if err != nil {
		return "", err
	}
	e, err := t.await(ctx, res.Job.Execution, nil)
	if err != nil {
		return "", err
	}
	if succeeded(e) != nil {
		return "", Failed.because("", "the smoke test failed: %s\n%s", outcomeOf(e), stdout(e))
	}
	var report struct {
		Computed  bool
		Framework string
	}
	if json.Unmarshal([]byte(stdout(e)), &report) == nil && report.Computed {
		return fmt.Sprintf("%s computed on %d devices", report.Framework, len(e.Devices)), nil
	}
	return fmt.Sprintf("the smoke test passed on %d devices, but reported no computation; name an environment with a framework in --env", len(e.Devices)), nil
}

// meet has rank 1 send its copy of the canary to rank 0.
const meet = `exec python3 -c '
import os, socket, time
socket.setdefaulttimeout(60)
address, mark = (os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])), open("canary", "rb").read()
if os.environ["SKERRY_NODE_RANK"] == "0":
    server = socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    server.bind(address)
    server.listen(1)
    assert server.accept()[0].makefile("rb").read() == mark, "rank 1 has other files"
else:
    while True:  # until rank 0 gives up, which ends the gang
        try:
            socket.create_connection(address).sendall(mark)
            break
        except ConnectionRefusedError:
            time.sleep(0.1)'`

// gangNetwork returns the policy for a gang of two, or why there can be none.
func (t *trial) gangNetwork() (string, error) {
	partner := func(r *skerryv1.Runner) bool { return !r.StorageOnly && deviceCount(r) >= t.lease() }
	switch pool := t.target.pool; {
	case pool != nil && pool.MaxNodes < 2:
		return "", Skipped.because("on Slurm, raise the pool's max_nodes", "the pool's jobs have one node")
	case pool == nil && !slices.ContainsFunc(t.site.peers(t.home), partner):
		return "", Skipped.because("add a runner of this kind", "no second runner can take a rank")
	case t.options.Network != "":
		return t.options.Network, nil
	case t.config == nil:
		return "", NotRun.because("name one with --network", "the runner's network policies are unknown")
	}
	for _, name := range slices.Sorted(maps.Keys(t.config.Network.Policies)) {
		if t.config.Network.Policies[name].Host {
			return name, nil
		}
	}
	if _, fallback := netfallback.Split(t.host.Tier); fallback == netfallback.Host {
		return netfallback.Host, nil
	}
	status := Skipped
	if t.target.pool != nil { // its max_nodes promises gangs
		status = Failed
	}
	return "", status.because("add one with host: true to network.policies", "no network policy gives the host's network")
}

func (t *trial) gang(ctx context.Context) (string, error) {
	network, err := t.gangNetwork()
	if err != nil {
		return "", err
	}
	token, err := t.mint(ctx, &skerryv1.CreateTokenRequest{NetworkPolicies: []string{network}})
	if err != nil {
		return "", err
	}
	e, err := t.try(bearer.With(ctx, token), meet, &skerryv1.RunOptions{Nodes: 2, Npu: t.lease(), Network: network})
	if err != nil {
		return "", err
	}
	var runners []string
	for _, rank := range e.Ranks {
		runners = append(runners, rank.Runner)
	}
	return fmt.Sprintf("ranks on %s, with %d devices each, connected over TCP", strings.Join(runners, " and "), len(e.Devices)), succeeded(e)
}
