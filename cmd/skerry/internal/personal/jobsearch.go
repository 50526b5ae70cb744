package personal

import (
	"context"
	"errors"
	"slices"
	"sort"

	"skerry.internal/internal/format/batch"
	"skerry.internal/internal/format/slurm"
)

// jobTest returns why Slurm refuses the jobs of a pool with these keys, or nil.
type jobTest func(pool keys) error

// jobSearch finds keys for a pool whose jobs Slurm accepts.
type jobSearch struct {
	// ask submits nothing, but refuses some jobs that sbatch accepts. try submits a job and cancels it.
	ask, try    jobTest
	allocatable func(context.Context, slurm.Nodes) slurm.Nodes
}

// complete chooses the keys that a new pool was not given. Its error is that of the preferred partition.
func (s jobSearch) complete(ctx context.Context, all []slurm.Nodes, given keys) (_ keys, first error) {
	cpus, _ := given["cpus"].(int)
	all = slices.Clone(all)
	for {
		node, found := chooseNodes(all, slurm.ParseGRES(text(given["gres"])), cpus)
		if !found && first != nil {
			return nil, first
		}
		var chosen []slurm.Nodes
		if found {
			chosen = []slurm.Nodes{s.allocatable(ctx, node), node} // the second is for CPUs that were given
		}
		pool, err := s.confirmed(func(test jobTest) (keys, error) { return largest(test, chosen, given) })
		if err == nil {
			return pool, nil
		}
		if first == nil {
			first = err
		}
		// A refusal by the default partition is no reason to charge the user for another one.
		if !isRefusal(err) || node.Default || given["partition"] != nil {
			return nil, first
		}
		all = slices.DeleteFunc(all, func(n slurm.Nodes) bool { return n.Partition == node.Partition })
	}
}

// confirmed repeats a search with real submissions if Slurm has refused all else.
func (s jobSearch) confirmed(search func(jobTest) (keys, error)) (keys, error) {
	pool, err := search(s.ask)
	if isRefusal(err) {
		return search(s.try)
	}
	return pool, err
}

// isRefusal reports whether Slurm has responded, and might accept another job.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*batch.Error](err)
	return ok && !e.Uncertain && e.Reason != batch.SchedulerDown && e.Reason != batch.SchedulerTimeout
}

// largest returns the best suggestion that passes a test. If the site limits CPUs, it finds that limit.
func largest(test jobTest, nodes []slurm.Nodes, given keys) (keys, error) {
	candidates := suggest(nodes, given)
	pool, err := firstAccepted(test, candidates)
	usual, _ := candidates[0]["cpus"].(int)
	if err != nil || pool["cpus"] != nil || usual == 0 {
		return pool, err
	}
	most := sort.Search(usual-1, func(cpus int) bool { return test(merge(pool, keys{"cpus": cpus + 1})) != nil })
	if most == 0 {
		return pool, nil
	}
	return firstAccepted(test, suggest(nodes, merge(given, keys{"cpus": most})))
}

// firstAccepted stops at an outage, which must not result in smaller jobs.
func firstAccepted(test jobTest, candidates []keys) (pool keys, err error) {
	for _, pool = range candidates {
		err = test(pool)
		if !isRefusal(err) {
			break
		}
	}
	return pool, err
}
