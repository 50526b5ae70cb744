package sitecheck

import (
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	cleanupLimit = 2 * time.Minute
	cleanupPoll  = 200 * time.Millisecond
	// idleWait is how long a pilot gets to report that it has no work.
	idleWait = 10 * time.Second
)

// cleanUp purges the agents, and ends the pilots that started for them.
func cleanUp(ctx context.Context, api *client.Client, before site, trials []*trial) (string, error) {
	var agents, left, used []string
	var failure error
	for _, t := range trials {
		if !t.exists {
			continue
		}
		agents, used = append(agents, t.name), append(used, t.used...)
		_, err := instanceio.Call(ctx, api.Deletions.PurgeAgent, &skerryv1.PurgeAgentRequest{Agent: t.name, Descendants: true, Options: &skerryv1.DeletionOptions{UndoS: new(uint32(0))}})
		if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			left, failure = append(left, t.name), err
		}
	}
	if failure != nil {
		return "", Failed.because("run skerry agent purge --descendants for each of: "+strings.Join(left, " "), "%s", findingOf(failure).detail)
	}
	if err := awaitErasure(ctx, api, before, agents); err != nil {
		return "", err
	}
	started := slices.DeleteFunc(used, func(name string) bool {
		return slices.ContainsFunc(before.runners, func(r *skerryv1.Runner) bool { return r.Name == name }) ||
			slices.ContainsFunc(before.pools, func(pool *skerryv1.Pool) bool {
				return slices.ContainsFunc(pool.Pilots, func(p *skerryv1.Pilot) bool { return p.Name == name })
			})
	})
	for until := time.Now().Add(idleWait); ; pause.For(ctx, cleanupPoll) {
		if busy, err := endIdle(ctx, api, started); err != nil || !busy || time.Now().After(until) {
			return "the check's agents and their data are deleted", err
		}
	}
}

// awaitErasure does not wait for the runners that were down, which have nothing of the agents.
func awaitErasure(ctx context.Context, api *client.Client, before site, agents []string) error {
	mayHaveData := func(name string) bool {
		return !slices.ContainsFunc(before.runners, func(r *skerryv1.Runner) bool { return r.Name == name && r.State != skerryv1.RunnerUp })
	}
	for {
		res, err := instanceio.Call(ctx, api.Deletions.ListDeletions, &skerryv1.ListDeletionsRequest{})
		i := slices.IndexFunc(res.GetDeletions(), func(d *skerryv1.Deletion) bool {
			return slices.Contains(agents, d.Target) && (d.State != "erasing" || slices.ContainsFunc(d.WaitingFor, mayHaveData))
		})
		if i < 0 {
			return err
		}
		if d := res.Deletions[i]; !pause.For(ctx, cleanupPoll) {
			return Failed.because("", "deletion %s still waits for %s", d.Id, strings.Join(d.WaitingFor, ", "))
		}
	}
}

// endIdle ends those of some pilots that nobody needs, so that their jobs are not charged until the idle timeout.
func endIdle(ctx context.Context, api *client.Client, names []string) (busy bool, _ error) {
	pools, err := listPools(ctx, api)
	for _, pool := range pools {
		for _, p := range pool.Pilots {
			switch {
			case !slices.Contains(names, p.Name), p.State != skerryv1.PilotUp, p.Workspaces+pool.Waiting > 0, pool.Spec.GetMinPilots() > 0 && p.Group == "":
			case p.IdleSince == nil:
				busy = true
			default:
				req := &skerryv1.EndPilotRequest{Pilot: p.Name, Reason: &skerryv1.PoolProblem{Reason: "IDLE", Message: "skerry check has ended"}}
				if _, err := instanceio.Call(ctx, skerryv1connect.NewPoolServiceClient(api.Connection()).EndPilot, req); err != nil {
					return false, err
				}
			}
		}
	}
	return busy, err
}
