package sciencediscovery

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// statusWait keeps the status routes within the client's limits.
const statusWait = 2500 * time.Millisecond

// status serves the routes that describe the cluster as one machine.
type status struct {
	cfg        Config
	agents     *agents
	executions *executions
	npu        *accelerators
	started    time.Time
}

func (s *status) register(m router) {
	m.public("GET /health", http.StatusOK, promptly(s.health))
	m.route("GET /status", http.StatusOK, promptly(s.activity))
	m.route("GET /resources", http.StatusOK, promptly(s.resources))
	capability := promptly(func(ctx context.Context) (any, error) { return s.capability(ctx), nil })
	m.route("GET /execution-capability", http.StatusOK, capability)
	m.route("POST /execution-capability", http.StatusOK, capability)
	m.route("GET /kernels", http.StatusOK, constant([]object{}))
	teardown := withBody(func(r *http.Request, req struct{ Reason string }) (any, error) {
		return present(object{"count": 0, "reason": cmp.Or(req.Reason, "there are no persistent kernels"), "kernelId": r.PathValue("id")}), nil
	})
	m.route("POST /kernels/teardown", http.StatusOK, teardown)
	m.route("POST /kernels/{id}/teardown", http.StatusOK, teardown)
	m.route("GET /direct-execution-capability", http.StatusOK, constant(object{"available": false, "target": "skerry", "account": s.agents.token.Subject}))
	m.route("/direct-shell-executions", http.StatusOK, func(*http.Request) (any, error) { return nil, errors.New("Skerry runs commands only in a sandbox") })
}

func promptly(h func(context.Context) (any, error)) handler {
	return func(r *http.Request) (any, error) {
		ctx, cancel := context.WithTimeout(r.Context(), statusWait)
		defer cancel()
		return h(ctx)
	}
}

func upRunners(ctx context.Context, api *client.Client) ([]*skerryv1.Runner, error) {
	res, err := call(ctx, api.Runners.ListRunners, &skerryv1.ListRunnersRequest{})
	return slices.DeleteFunc(res.GetRunners(), func(r *skerryv1.Runner) bool { return r.State != "up" }), err
}

func (s *status) capability(ctx context.Context) object {
	runners, err := upRunners(ctx, s.agents.root)
	ready := slices.ContainsFunc(runners, func(r *skerryv1.Runner) bool { return r.LaunchProblem == "" })
	why, detail := "ready", ""
	switch {
	case err != nil:
		why, detail = "dependency-unavailable", "the cluster is unreachable or refuses the listener's token"
	case !ready:
		why, detail = "sandbox-unusable", "no runner can start commands"
	}
	return present(object{"instanceId": s.agents.instance, "checkedAt": isoTime(time.Now()), "sandbox": "bubblewrap", "dependencyAvailable": err == nil,
		"sandboxUsable": ready, "ready": ready, "reason": why, "detail": detail, "readyFor": object{"python": ready, "shell": ready}})
}

// health needs no token, so it reports failures without their details.
func (s *status) health(ctx context.Context) (any, error) {
	capability := s.capability(ctx)
	envs, err := s.executions.environments.all(ctx)
	workloads, _ := s.npu.workloads(ctx) // none if they cannot be listed
	return object{"status": "ok", "platform": "linux", "sandbox": "bubblewrap", "runnerVersion": s.cfg.Version, "executionUser": "agent",
		"executionAuth": "bearer+hmac-sha256", "cgroupMode": "none", "cgroupDelegated": false, "cgroupRoot": "",
		"executionTimeoutMs": s.cfg.Timeout.Milliseconds(), "maxFileBytes": 0, "maxOutputBytes": maxOutput, "maxWorkspaceBytes": 0,
		"networkPolicy": "none", "noNewPrivileges": true, "seccompBaseline": "multiarch-v1-profile-aware", "workerConcurrency": nil, "execution": capability,
		"sandboxNetwork": object{"available": s.cfg.Network != "", "modes": s.cfg.networkModes()},
		"scientificEnvs": object{"available": err == nil, "enabled": err == nil, "languages": languages, "provisioner": provisioner, "startersReady": envs["starter-python"].GetHead() != ""},
		"npuBroker":      object{"enabled": len(workloads) > 0, "queueConcurrency": 1, "workloads": workloads}}, nil
}

// activity never fails, because the client would report a rejected token.
func (s *status) activity(ctx context.Context) (any, error) {
	jobs, _ := s.npu.jobs(ctx, func(j job) bool { return j.Final == nil })
	return object{"status": "ok", "capturedAt": isoTime(time.Now()), "runnerVersion": s.cfg.Version, "activeExecutions": s.executions.inFlight(ctx), "kernels": []object{}, "npuJobs": list(jobs)}, nil
}

// resources sums the runners. Running executions stand in for the load average.
func (s *status) resources(ctx context.Context) (any, error) {
	runners, err := upRunners(ctx, s.agents.root)
	var cpus, load float64
	sum := &skerryv1.HostRoom{}
	for _, r := range runners {
		cpus, load = cpus+r.Capacity.GetCpus(), load+float64(r.Running)
		sum.Memory, sum.MemoryFree = sum.Memory+r.Room.GetMemory(), sum.MemoryFree+r.Room.GetMemoryFree()
		sum.Disk, sum.DiskFree = sum.Disk+r.Room.GetDisk(), sum.DiskFree+r.Room.GetDiskFree()
	}
	return object{"capturedAt": isoTime(time.Now()), "cpuCores": cpus, "loadAverage1m": load, "memoryTotalBytes": sum.Memory, "memoryFreeBytes": sum.MemoryFree,
		"uptimeSeconds": int(time.Since(s.started).Seconds()), "workspaceDisk": object{"path": "/workspace", "totalBytes": sum.Disk, "availableBytes": sum.DiskFree}, "npu": s.npu.inventory(ctx)}, err
}
