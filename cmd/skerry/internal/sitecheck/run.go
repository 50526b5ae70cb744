package sitecheck

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"time"

	"golang.org/x/sync/errgroup"

	"skerry.internal/client"
	"skerry.internal/internal/api/checkagent"
)

// maxConcurrent limits the targets that are checked concurrently.
const maxConcurrent = 16

// Options are the flags of skerry check.
type Options struct {
	// Targets name runners and pools. Without any, All selects every runner instead of one of each kind.
	Targets []string
	All     bool
	// Wait limits each wait for a pilot, a slot or devices.
	Wait time.Duration
	// Devices limits those of one lease. With 0, the check leases none, and with nil all.
	Devices *uint32
	// These are chosen for each target if they are empty.
	Project, Network, BindDir string
	// Environment is the shared one for the smoke test, or "".
	Environment string
	// Progress is called concurrently.
	Progress func(target, text string)
}

// check returns what it has shown.
type check struct {
	name string
	run  func(*trial, context.Context) (string, error)
	// limit excludes Options.Wait. remedy is for a failure that has none of its own.
	limit  time.Duration
	remedy string
}

const (
	usualLimit = 3 * time.Minute
	seeDoctor  = "run runnerd doctor on that host, and read the runner's log"
	runAgain   = "run the check again"
)

// checks run in order. The gang is last, because its job can replace the pilot.
var checks = []check{
	{"command", (*trial).command, usualLimit, seeDoctor},
	{"doctor", (*trial).doctor, usualLimit, seeDoctor},
	{"isolation", (*trial).isolation, usualLimit, fixSandbox},
	{"network", (*trial).network, usualLimit, fixSandbox},
	{"limits", (*trial).limits, usualLimit, "run runnerd doctor on that host, and check that no other program changes the limits or cgroups of the runner's processes"},
	{"environment", (*trial).environment, usualLimit, "install Python with venv and pip on that host, and set environments.python"},
	{"transfer", (*trial).transfer, usualLimit, "check the free space, limits.workspace_bytes and peer.advertise of both runners"},
	{"instance", (*trial).instance, usualLimit, seeDoctor},
	{"bind", (*trial).bind, usualLimit, "check binds.trees and the file system's mount options, or use skerry docker --binds copy"},
	{"devices", (*trial).devices, 12 * time.Minute, fixDevices},
	{"gang", (*trial).gang, usualLimit, "give all runners the same host network policy, set its interface to one that connects them, and open the firewall there"},
}

// Run checks a cluster with an admin's client. If ctx ends, it still cleans up and returns a report.
func Run(ctx context.Context, api *client.Client, o Options) (*Report, error) {
	began := time.Now()
	s, err := survey(ctx, api)
	if err != nil {
		return nil, err
	}
	targets, err := s.targets(o.Targets, o.All)
	if err != nil {
		return nil, err
	}
	report := &Report{Targets: make([]TargetReport, len(targets)), names: append(s.names(), o.Project)}
	var trials []*trial
	var group errgroup.Group
	group.SetLimit(maxConcurrent)
	for i, target := range targets {
		t := &trial{agent: &agent{api: api, options: o, target: target, name: checkagent.NewName()}, site: s}
		trials = append(trials, t)
		group.Go(func() error {
			report.Targets[i] = t.runAll(ctx)
			return nil
		})
	}
	_ = group.Wait() // the results have the errors
	o.Progress("check", "cleaning up")
	cleanup := check{name: "cleanup", limit: cleanupLimit, remedy: "see skerry agent list and skerry deletion list"}
	report.Cleanup = cleanup.measure(context.WithoutCancel(ctx), 0, func(ctx context.Context) (string, error) {
		if pools, err := listPools(ctx, api); err == nil {
			report.names = append(report.names, site{pools: pools}.names()...)
		}
		return cleanUp(ctx, api, s, trials)
	})
	report.Status, report.Seconds = report.conclusion(), secondsSince(began)
	return report, nil
}

// trial is what the checks of one target pass on to each other.
type trial struct {
	*agent
	site site
	// config is nil if the runner has not reported it.
	config     *runnerConfig
	doctorText string
	// noInstances is the error of the check of instances.
	noInstances error
	// busy counts the devices that outside processes use.
	busy uint32
}

func (t *trial) runAll(ctx context.Context) TargetReport {
	out := TargetReport{Kind: "runner", Name: t.target.name, Similar: t.target.similar}
	if t.target.pool != nil {
		out.Kind = "pool"
	}
	t.host = t.target.runner
	unavailable := t.target.unavailable()
	for i, c := range checks {
		out.Results = append(out.Results, c.measure(ctx, t.options.Wait, func(ctx context.Context) (string, error) {
			if err := cmp.Or(unavailable, ctx.Err()); err != nil {
				return "", err
			}
			if i > 0 && out.Results[0].Status != Passed && (c.name != "doctor" || t.host == nil) {
				return "", NotRun.because("see the check named command", "it needs a working command")
			}
			t.options.Progress(t.target.name, c.name)
			return c.run(t, t.as(ctx))
		}))
	}
	if t.host != nil {
		out.Host, out.Doctor = describe(t.host), t.doctorText
	}
	return out
}

func (c check) measure(ctx context.Context, wait time.Duration, run func(context.Context) (string, error)) Result {
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, c.limit+wait)
	defer cancel()
	detail, err := run(limited)
	f := &finding{status: Passed, detail: detail}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		f = &finding{NotRun, "the check was interrupted", runAgain}
	default:
		f = new(*findingOf(err))
		if f.remedy = cmp.Or(f.remedy, c.remedy); limited.Err() != nil {
			f.detail = "it did not end in " + (c.limit + wait).String() + ": " + f.detail
		}
	}
	return Result{c.name, f.status, f.detail, f.remedy, secondsSince(began)}
}

func secondsSince(t time.Time) float64 { return float64(time.Since(t).Milliseconds()) / 1000 }

func nonce() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
