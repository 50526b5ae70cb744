package provision

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func jobName(p *skerryv1.Pilot) string { return cmp.Or(p.Group, p.Name) }

// pilotsOfJob names a first pilot, and those that share its job.
func pilotsOfJob(pool *skerryv1.Pool, first *skerryv1.Pilot) []string {
	names := []string{first.Name}
	for _, p := range pool.Pilots {
		if p.Group == first.Name && p.Name != first.Name {
			names = append(names, p.Name)
		}
	}
	return names
}

// split separates a pool's single pilots from its groups, so that the failures of one kind
// do not delay the other. Each group is one pilot with its job's name, and is pending while
// any of its pilots is. sizes is by that name.
func split(pool *skerryv1.Pool) (singles, groups *skerryv1.Pool, sizes map[string]int) {
	singles, groups, sizes = &skerryv1.Pool{Spec: pool.Spec, Demand: pool.Demand}, &skerryv1.Pool{}, map[string]int{}
	merged := map[string]*skerryv1.Pilot{}
	for _, p := range pool.Pilots {
		if p.Group == "" {
			singles.Pilots = append(singles.Pilots, p)
			continue
		}
		if sizes[p.Group]++; merged[p.Group] == nil {
			merged[p.Group] = proto.CloneOf(p)
			merged[p.Group].Name, groups.Pilots = p.Group, append(groups.Pilots, merged[p.Group])
		}
		if p.State == skerryv1.PilotPending {
			merged[p.Group].State, merged[p.Group].Expires = p.State, nil
		}
	}
	for _, p := range pool.Ended {
		if p.Group == "" {
			singles.Ended = append(singles.Ended, p)
		} else if !slices.ContainsFunc(groups.Ended, func(q *skerryv1.Pilot) bool { return q.Group == p.Group }) {
			groups.Ended = append(groups.Ended, p)
		}
	}
	return singles, groups, sizes
}

// match gives each demand a pending group, of the same size if there is one. It returns
// the demands and the groups that remain.
func match(demand []uint32, pending []*skerryv1.Pilot, sizes map[string]int) (unmet []uint32, surplus []*skerryv1.Pilot) {
	unmet, surplus = slices.Clone(demand), slices.Clone(pending)
	for _, larger := range []bool{false, true} {
		unmet = slices.DeleteFunc(unmet, func(nodes uint32) bool {
			i := slices.IndexFunc(surplus, func(g *skerryv1.Pilot) bool {
				return sizes[g.Name] == int(nodes) || larger && sizes[g.Name] > int(nodes)
			})
			if i >= 0 {
				surplus = slices.Delete(surplus, i, i+1)
			}
			return i >= 0
		})
	}
	return unmet, surplus
}

// planGroups plans the jobs of several nodes. They do not count for the pool's minimum, and get no
// successors. taken is how many pilots they have or wait for, and room how many others can be created now.
func (s scaler) planGroups(pool *skerryv1.Pool, surplusSince, now time.Time) (out plan, taken, room int) {
	_, groups, sizes := split(pool)
	c := s.count(groups.Pilots, now)
	unmet, surplus := match(pool.GangDemand, c.pending, sizes)
	for _, g := range groups.Pilots {
		if g.State != skerryv1.PilotLeaving {
			taken += sizes[g.Name]
		}
	}
	room = int(pool.Spec.MaxPilots) - len(pool.Pilots)
	overfull, allowance := room < 0, s.allowance(groups, len(c.pending), now)
	for _, nodes := range unmet {
		if taken, room = taken+int(nodes), room-int(nodes); room >= 0 && len(out.groups) < allowance {
			out.groups = append(out.groups, nodes)
		}
	}
	if len(surplus) > 0 {
		out.surplusSince = cmp.Or(surplusSince, now)
		if now.Sub(out.surplusSince) >= s.idleTimeout || room < min(int(pool.Demand), 1) {
			out.withdraw = surplus
		}
	}
	for _, g := range slices.Concat(c.idle, c.endingIdle) {
		if overfull || now.Sub(g.IdleSince.AsTime()) >= s.idleTimeout {
			out.retire = append(out.retire, g)
		}
	}
	return out, taken, room
}
