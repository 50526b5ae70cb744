package launch

import (
	"time"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/npu"
	"skerry.internal/runnerd/execution"
)

// kinds is a set that selects hooks.
type kinds uint8

const (
	// A launch is exactly one of these.
	inWorkspace kinds = 1 << iota
	toolWorker
	instance
	secondSandbox // a command with devices in an instance
	servedCommand // a command that an instance's init starts

	// It may also be any of these.
	buildStep
	operatorJob
	gangRank

	onInstanceRoot = instance | secondSandbox
	everyKind      = ^kinds(0)
)

// plan has all that depends on the kind of a launch. No other file looks at the kind.
type plan struct {
	hooks []*hook
	// ownSandbox is false if an instance's init starts the command.
	ownSandbox bool
	// maxGrace limits the runner's grace period, and grace replaces it. Either may be 0.
	maxGrace, grace time.Duration
	// prefix is the host directory of a copy of the environment, or "" for the runner's own.
	prefix string
	// deviceNeeds adjusts what the leased devices need in the sandbox.
	deviceNeeds func(npu.Needs) npu.Needs
	// generated must depend only on what the journal stores.
	generated func(*request) []generatedFile

	// reach is request.network without the host's network and the byte period.
	reach func(*request) (n Network, removed bool, err error)
	// namesHosts says that the launch lists its hosts instead of naming a policy.
	namesHosts bool
	// bytePeriod, unless 0, is how often the limits on traffic are reset.
	bytePeriod time.Duration
	// sharesRouter says that the router is an instance's, which is served already.
	sharesRouter bool
	// peers returns the members of the sandbox's group. It may be nil.
	peers func(id string) []sandboxnet.Peer
}

func basePlan() plan {
	return plan{ownSandbox: true, reach: reachByPolicy, generated: commandFiles, deviceNeeds: func(n npu.Needs) npu.Needs { return n }}
}

func (l *Launcher) workerPlan() plan {
	p := basePlan()
	p.hooks, p.reach = l.hooksFor(toolWorker), reachByGrant
	return p
}

// planOf returns the plan of an execution or an instance.
func (l *Launcher) planOf(id string, launch execution.Launch) plan {
	p, is := basePlan(), inWorkspace
	if launch.Instance != nil {
		is = kindInInstance(id, launch.Instance)
		p.ownSandbox, p.sharesRouter = is != servedCommand, is != instance
		p.generated, p.peers = instanceFiles, l.cfg.Peers
		p.deviceNeeds = instanceNeeds(launch)
		p.bytePeriod = 24 * time.Hour // it can live for weeks
	}
	if launch.Rank != nil {
		is |= gangRank
		p.prefix, p.deviceNeeds, p.generated = launch.Rank.Prefix, withRankNeeds, rankFiles
		if launch.Rank.Size > 1 {
			p.maxGrace = defaultRankGrace
		}
	}
	if launch.Job != nil {
		is |= operatorJob
		p.grace = launch.Job.Grace
		if len(launch.Job.Hosts) > 0 {
			p.reach, p.namesHosts = reachByHosts(launch.Job.Hosts, nil), true
		}
	}
	if launch.Build != nil {
		is |= buildStep
		p.reach, p.namesHosts = reachByHosts(launch.Build.Hosts, launch.Build.SiteHosts), len(launch.Build.Hosts) > 0
	}
	p.hooks = l.hooksFor(is)
	return p
}

func kindInInstance(id string, in *execution.Instance) kinds {
	switch {
	case in.Sandbox == nil:
		return servedCommand
	case in.ID == id:
		return instance
	}
	return secondSandbox
}

func (l *Launcher) hooksFor(is kinds) []*hook {
	chosen := make([]*hook, 0, len(l.hooks))
	for i := range l.hooks {
		if l.hooks[i].kinds&is != 0 {
			chosen = append(chosen, &l.hooks[i].hook)
		}
	}
	return chosen
}
