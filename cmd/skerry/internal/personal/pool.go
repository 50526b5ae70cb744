package personal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"skerry.internal/config"
	provisioner "skerry.internal/internal/adapter/slurm"
	"skerry.internal/internal/format/batch"
	"skerry.internal/internal/format/slurm"
)

const defaultPool = "slurm"

// poolName returns the pool that the options change.
func poolName(o Options, existing map[string]keys) (string, error) {
	names := slices.Sorted(maps.Keys(existing))
	if o.Pool == "" && len(names) > 1 {
		return "", fmt.Errorf("the cluster has several pools; add --pool with one of %s", strings.Join(names, ", "))
	}
	return cmp.Or(o.Pool, append(names, defaultPool)[0]), nil
}

// poolsDraft asks Slurm only about a pool that is new or changes.
func (c *Cluster) poolsDraft(ctx context.Context, o Options, advertise string) (*draft, error) {
	d, err := c.draftOf(c.provisioner(), "state_dir")
	if err != nil {
		return nil, err
	}
	d.changes["coordinators"] = []string{advertise}
	if len(d.Pools) > 0 && len(o.PoolKeys) == 0 && o.Pool == "" {
		return d, c.check(d, loads)
	}
	name, err := poolName(o, d.Pools)
	if err != nil {
		return nil, err
	}
	tester := func(submit bool) jobTest {
		return func(pool keys) error {
			trial := *d
			trial.changes = merge(d.changes, ofPool(name, pool))
			return c.check(&trial, func(file string) error { return c.testJob(ctx, file, name, submit) })
		}
	}
	search := jobSearch{ask: tester(false), try: tester(true), allocatable: scheduler().Allocatable}
	var pool keys
	if _, exists := d.Pools[name]; exists {
		pool, err = search.confirmed(func(test jobTest) (keys, error) { return o.PoolKeys, test(o.PoolKeys) })
	} else {
		pool, err = newPool(ctx, search, o.PoolKeys)
	}
	if err != nil {
		return nil, err
	}
	maps.Copy(d.changes, ofPool(name, pool))
	return d, c.check(d, loads)
}

func newPool(ctx context.Context, search jobSearch, flags keys) (keys, error) {
	given := merge(siteDefaults(), keys{"runnerd_config": runnerFile}, flags)
	nodes, err := scheduler().Partitions(ctx, text(given["partition"]))
	if err != nil {
		return nil, fmt.Errorf("--slurm: %w; run this on a host where sinfo works, or add --ssh HOST", err)
	}
	return search.complete(ctx, nodes, given)
}

func loads(file string) error {
	_, err := provisioner.Load(file)
	return err
}

// siteDefaults has the variables that sbatch would use. The provisioner does not pass them on.
func siteDefaults() keys {
	out := keys{}
	for _, key := range []string{"account", "partition", "qos"} {
		if value := os.Getenv("SBATCH_" + strings.ToUpper(key)); value != "" {
			out[key] = value
		}
	}
	return out
}

func ofPool(name string, pool keys) keys {
	out := keys{}
	for key, value := range pool {
		out["pools.["+name+"]."+key] = value
	}
	return out
}

// loadPool words an error of a key as one of its flag.
func loadPool(file, name string) (provisioner.Config, error) {
	cfg, err := provisioner.Load(file)
	if field, ok := errors.AsType[*config.FieldError](err); ok {
		for _, flag := range PoolFlags {
			if field.Field == "pools."+name+"."+flag.Key {
				return cfg, fmt.Errorf("--%s: %s; %s", flag.Name, field.Problem, field.Remedy)
			}
		}
	}
	return cfg, err
}

var remedies = map[string]string{
	slurm.InvalidPartition: "add --partition with one that sinfo lists as up",
	slurm.InvalidAccount:   "add --account with one that may use the partition; sshare -U lists yours",
	slurm.InvalidQOS:       "add --qos with one that your account and the partition allow",
	batch.InvalidResources: `change --partition, --gres, --cpus, --mem or --time; sinfo -o "%P %G %c %m %l" lists what there is`,
	batch.PolicyLimit:      "change --time, --cpus, --mem or --gres, or add another --account or --qos",
	batch.SchedulerDown:    "try again when Slurm responds",
	batch.SchedulerTimeout: "try again when Slurm responds",
	batch.SchedulerError:   "add what your site requires with --account, --qos, --partition, --gres or --pool-key 'sbatch_options=[--OPTION=VALUE]'",
}

// testJob asks Slurm whether it would run the jobs of a pool. With submit, it queues one that does nothing, and cancels it.
func (c *Cluster) testJob(ctx context.Context, file, name string, submit bool) error {
	cfg, err := loadPool(file, name)
	if err != nil {
		return err
	}
	pool := cfg.Pools[name]
	// By default, sbatch accepts a job above the partition's limit, and never starts it. A QOS can lift that limit.
	if pool.Partition != "" && pool.QOS == "" {
		nodes, _ := scheduler().Partitions(ctx, pool.Partition) // sbatch reports the cause
		fits := func(n slurm.Nodes) bool { return n.MaxTime == 0 || n.MaxTime >= time.Duration(pool.TimeLimit) }
		if len(nodes) > 0 && !slices.ContainsFunc(nodes, fits) {
			return fmt.Errorf("the time limit exceeds that of partition %s; add --time %s, or another --partition", pool.Partition, shortTime(nodes[0].MaxTime))
		}
	}
	script := file + ".sh"
	defer os.Remove(script)
	if err := os.WriteFile(script, []byte(cfg.EmptyScript(name, name+"-pilot-test")), 0o600); err != nil {
		return err
	}
	if submit {
		err = scheduler().Try(ctx, script)
	} else {
		err = scheduler().Test(ctx, script)
	}
	refusal, refused := errors.AsType[*batch.Error](err)
	if refused && refusal.Reason != slurm.QueueFull { // the provisioner waits for a place
		return fmt.Errorf("Slurm refuses the job (%s): %w; %s", describe(pool), refusal, remedies[refusal.Reason])
	}
	return nil
}

// describe returns the flags that request a pool's jobs.
func describe(p *provisioner.Pool) string {
	values := keys{"partition": p.Partition, "account": p.Account, "qos": p.QOS, "gres": p.GRES, "cpus": p.CPUs,
		"time_limit": shortTime(time.Duration(p.TimeLimit)), "max": *p.Max}
	if p.Memory > 0 {
		values["memory"] = p.Memory
	}
	var words []string
	for _, flag := range PoolFlags {
		if value := text(values[flag.Key]); value != "" {
			words = append(words, "--"+flag.Name, value)
		}
	}
	return strings.Join(words, " ")
}
