package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"skerry.internal/internal/adapter/provision"
	"skerry.internal/internal/format/slurm"
	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Provisioner manages the pools of one pools.yaml.
type Provisioner struct {
	cfg   *Config
	site  *site
	pools *provision.Provisioner
	log   *slog.Logger
}

var errRoot = errors.New("pilots do not run as root; run this command as the ordinary user who is to own the Slurm jobs")

// New returns a provisioner for a configuration from Load that has coordinators.
func New(cfg Config, api skerryv1connect.PoolServiceClient, commands Commands, log *slog.Logger) *Provisioner {
	host, _ := os.Hostname()
	common := provision.Config{ID: host + ":" + cfg.StateDir, Interval: cfg.Interval.D(), RequestTimeout: cfg.CommandTimeout.D()}
	for _, name := range cfg.Names() {
		common.Pools = append(common.Pools, cfg.Pools[name].common())
	}
	s := &site{cfg: &cfg, commands: commands}
	return &Provisioner{cfg: &cfg, site: s, pools: provision.New(common, api, s, log), log: log}
}

// Run manages the pools until ctx ends. Their pilots continue afterwards. It fails
// only as root, or if the coordinator refuses a pool from the start.
func (p *Provisioner) Run(ctx context.Context) error {
	if os.Geteuid() == 0 {
		return errRoot
	}
	unlock, err := lockDir(p.cfg.StateDir)
	if err != nil {
		return fmt.Errorf("state_dir: %w", err)
	}
	defer unlock()
	hostbind.Register(p.log, p.cfg.StateDir)
	if u, err := url.Parse(p.cfg.Coordinators[0]); err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()) {
		p.log.Warn("pilots on other nodes cannot reach a loopback address; set coordinators in the configuration", "coordinator", u)
	}
	p.warnOfOpenPools()
	return p.pools.Run(ctx)
}

// Shutdown calls [provision.Provisioner.Shutdown].
func (p *Provisioner) Shutdown(ctx context.Context, waiting func(names []string)) (lost []string, _ error) {
	return p.pools.Shutdown(ctx, waiting)
}

// Prepare records the pilots of a job for submission by hand, and returns its name and script.
func (p *Provisioner) Prepare(ctx context.Context, pool string, nodes uint32) (pilot, script string, err error) {
	if os.Geteuid() == 0 {
		return "", "", errRoot
	}
	p.warnOfOpenPools()
	err = p.pools.Record(ctx, p.cfg.Pools[pool].common(), nodes, func(pilots []provision.Pilot) (err error) {
		pilot = pilots[0].Name
		script, err = p.site.write(pool, pilots)
		return err
	})
	return pilot, script, err
}

// warnOfOpenPools names the pools without projects, if the choice of a pool decides who pays.
func (p *Provisioner) warnOfOpenPools() {
	accounts := map[string]bool{}
	for _, pool := range p.cfg.Pools {
		accounts[pool.Account] = true
	}
	for _, name := range p.cfg.Names() {
		if pool := p.cfg.Pools[name]; len(accounts) > 1 && len(pool.Projects) == 0 {
			p.log.Warn("pools have different accounts, and any project's work can be charged to this one; set its projects",
				"pool", name, "account", cmp.Or(pool.Account, "(default)"))
		}
	}
}

// ActiveJobs returns the jobs that were submitted from a state directory and have not ended.
func ActiveJobs(ctx context.Context, commands Commands, stateDir string) ([]slurm.Job, error) {
	pools, _ := os.ReadDir(stateDir) // it is created with the first pilot
	ours := map[string]bool{}
	for _, pool := range pools {
		maps.Copy(ours, files(filepath.Join(stateDir, pool.Name())).submitted())
	}
	if len(ours) == 0 {
		return nil, nil
	}
	jobs, err := commands.Jobs(ctx)
	return slices.DeleteFunc(jobs, func(job slurm.Job) bool { return job.Ended() || !ours[job.Name] }), err
}
