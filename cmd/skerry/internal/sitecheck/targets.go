package sitecheck

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// site is the cluster before the checks.
type site struct {
	runners []*skerryv1.Runner
	pools   []*skerryv1.Pool
}

func survey(ctx context.Context, api *client.Client) (site, error) {
	own, err := api.Tokens.GetOwnToken(ctx, connect.NewRequest(&skerryv1.GetOwnTokenRequest{}))
	if err != nil {
		return site{}, err
	}
	if own.Msg.GetToken().GetRole() != skerryv1.RoleAdmin {
		return site{}, errors.New("the check creates and purges agents; use an admin token")
	}
	runners, err := instanceio.Call(ctx, api.Runners.ListRunners, &skerryv1.ListRunnersRequest{})
	if err != nil {
		return site{}, err
	}
	pools, err := listPools(ctx, api)
	return site{runners.Runners, pools}, err
}

func listPools(ctx context.Context, api *client.Client) ([]*skerryv1.Pool, error) {
	res, err := instanceio.Call(ctx, skerryv1connect.NewPoolServiceClient(api.Connection()).ListPools, &skerryv1.ListPoolsRequest{})
	return res.GetPools(), err
}

func (s site) names() (names []string) {
	for _, r := range s.runners {
		names = append(names, r.Name)
	}
	for _, pool := range s.pools {
		names = append(append(names, pool.Spec.GetName()), pool.Spec.GetProjects()...)
		for _, p := range slices.Concat(pool.Pilots, pool.Ended) {
			names = append(names, p.Job.GetNode())
		}
	}
	return names
}

// peers returns the other permanent runners that accept new workspaces, including storage runners.
func (s site) peers(name string) []*skerryv1.Runner {
	return slices.DeleteFunc(slices.Clone(s.runners), func(r *skerryv1.Runner) bool {
		return r.Name == name || r.Pool != "" || r.State != skerryv1.RunnerUp || r.Schedule != "" || r.LaunchProblem != ""
	})
}

// target has either a runner or a pool.
type target struct {
	name    string
	runner  *skerryv1.Runner
	pool    *skerryv1.PoolSpec
	similar int
}

// targets returns those that are named, or else the pools and the least busy runner of each kind.
func (s site) targets(named []string, all bool) (targets []target, _ error) {
	wanted := func(name string) bool { return len(named) == 0 || slices.Contains(named, name) }
	kinds := map[string]int{}
	for _, r := range s.runners {
		if r.Pool != "" || r.StorageOnly || !wanted(r.Name) {
			continue
		}
		kind := fmt.Sprintln(describe(r), r.State, r.Schedule, r.LaunchProblem, r.Damage, r.Instances.GetProblem(), r.InstanceNetworks, r.Capacity.GetCpus())
		i, known := kinds[kind]
		if !known || all || len(named) > 0 {
			kinds[kind], targets = len(targets), append(targets, target{name: r.Name, runner: r})
			continue
		}
		t := &targets[i]
		if t.similar++; r.Running+r.Queued < t.runner.Running+t.runner.Queued {
			t.name, t.runner = r.Name, r
		}
	}
	for _, p := range s.pools {
		if wanted(p.Spec.GetName()) {
			targets = append(targets, target{name: p.Spec.GetName(), pool: p.Spec})
		}
	}
	for _, name := range named {
		if !slices.ContainsFunc(targets, func(t target) bool { return t.name == name }) {
			return nil, fmt.Errorf("%q is neither a pool nor a permanent runner that executes; see skerry runner list and skerry pool status", name)
		}
	}
	if len(targets) == 0 {
		return nil, errors.New("the cluster has no pool and no runner that executes; start one first")
	}
	return targets, nil
}

// unavailable returns why no check can run on t, or nil.
func (t target) unavailable() error {
	switch {
	case t.pool != nil && t.pool.MaxPilots == 0:
		return Skipped.because("raise the pool's max", "the pool may have no pilots")
	case t.pool != nil:
		return nil
	case t.runner.Schedule != "":
		return NotRun.because("run skerry runner uncordon "+t.name+", or name the runners to check", "the runner is %s", t.runner.Schedule)
	case t.runner.State != skerryv1.RunnerUp:
		return NotRun.because("start its runnerd, or name the runners to check", "the runner is down")
	}
	return nil
}

func describe(r *skerryv1.Runner) string {
	text := fmt.Sprintf("version %s, %s", r.Version, r.Tier)
	if i := r.Instances; i.GetRootMode() != "" {
		text += fmt.Sprintf(", %s, root mode %s", i.Architecture, i.RootMode)
	}
	if n := deviceCount(r); n > 0 {
		text += fmt.Sprintf(", %d devices", n)
	}
	return text
}

func deviceCount(r *skerryv1.Runner) (n uint32) {
	for _, d := range r.GetDevices() {
		n += d.Count
	}
	return n
}
