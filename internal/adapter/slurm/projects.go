package slurm

import (
	"cmp"
	"context"

	"connectrpc.com/connect"

	"skerry.internal/config"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var projectName = lazyre.New(`^[a-z0-9][a-z0-9._-]{0,62}$`)

func (p *Pool) checkProjects() *config.FieldError {
	if p.Projects != nil && len(p.Projects) == 0 {
		return invalid("projects", `name a project, or "*" for all; max: 0 closes a pool`, "is empty")
	}
	for _, name := range p.Projects {
		if name != skerryv1.AllProjects && !projectName.MatchString(name) {
			return invalid("projects", `use the names given to skerry token create --project, or "*" for all`, "%q is not a project name", name)
		}
	}
	return nil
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

// update sends no projects to an older coordinator, which would store the pool and let everybody use it.
func (p *Provisioner) update(ctx context.Context, req *skerryv1.UpdatePoolRequest) (*connect.Response[skerryv1.UpdatePoolResponse], error) {
	if len(req.Spec.GetProjects()) > 0 {
		res, err := p.api.ListPools(ctx, connect.NewRequest(&skerryv1.ListPoolsRequest{}))
		if err != nil {
			return nil, err
		}
		if !res.Msg.GetEnforcesProjects() {
			e := problem.New(connect.CodeFailedPrecondition, problem.UpgradePending, "upgrade all coordinators first (skerry cluster members)", "a coordinator is too old to enforce it")
			e.Field = "pools." + req.Spec.GetName() + ".projects"
			return nil, e
		}
	}
	req.MayClearProjects = true
	return p.api.UpdatePool(ctx, connect.NewRequest(req))
}
