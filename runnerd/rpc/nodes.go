package rpc

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/npu/manifest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
)

// checkNodes checks the options of a gang that are the same on every runner.
func checkNodes(o *skerryv1.RunOptions) error {
	const field, table = "options.nodes", "options.rankTable"
	switch {
	case o.GetRankTable() == "":
	case o.RankTable != "1.0" && o.RankTable != "1.2":
		return problem.Invalid(table, "use 1.0, or 1.2 for an A3 SuperPoD", "%.64q is not a supported version", o.RankTable)
	case o.Nodes == 0:
		return problem.Invalid(table, "set nodes too; it may be 1", "applies only to a gang")
	case o.Npu == 0:
		return problem.Invalid(table, "set npu to the number of chips per node", "describes chips, and the command has none")
	}
	switch {
	case o.GetNodes() == 0:
	case o.Nodes > skerryv1.MaxNodes:
		return problem.Limit(field, fmt.Sprintf("%d nodes", skerryv1.MaxNodes), "use fewer nodes")
	case o.Interactive != nil:
		return problem.Invalid(field, "leave out interactive, and pass input in stdin or a file", "a gang cannot be interactive")
	case o.Join != "":
		return problem.Invalid(field, "leave out join or nodes", "a gang cannot join another execution")
	case o.Instance != "":
		return problem.Invalid(field, "leave out instance, and use image or environmentId", "a gang cannot run in an instance")
	}
	return nil
}

// applyNodes makes a launch that has its network a rank.
func (s *submitter) applyNodes(h http.Header, o *skerryv1.RunOptions, l *execution.Launch, command *skerryv1.Command) error {
	if o.GetNodes() == 0 {
		return nil
	}
	// A storage runner only describes a request, and does not know the pilots' policies.
	if o.Nodes > 1 && !l.HostNetwork && h.Get(skerryv1.HeaderOnlyKnown) == "" {
		return needsHostNetwork(s.current().Networks.hostOf(h.Get(skerryv1.HeaderNetworks)))
	}
	l.Rank = &execution.Rank{Size: int(o.Nodes), Table: o.RankTable}
	command.Nodes, command.RankTable = o.Nodes, o.RankTable
	return nil
}

// jobNodes makes a job a rank if its workload is a gang. The manifest is the operator's grant
// of the policy, so the token need not list it.
func jobNodes(work *manifest.Workload, nodes uint32, l *execution.Launch, command *skerryv1.Command) error {
	g := work.Nodes
	size := cmp.Or(int(nodes), g.Min)
	switch {
	case g.Max == 0 && size > 1:
		return problem.Invalid("nodes", "leave it out, or ask the operator to add nodes to the manifest", "is %d; %s runs on one node", nodes, work.ID)
	case g.Max == 0:
		return nil
	case size < g.Min || size > g.Max:
		return problem.Invalid("nodes", "leave it out for the fewest", "is %d; %s runs on %d to %d", nodes, work.ID, g.Min, g.Max)
	}
	l.Rank = &execution.Rank{Size: size, Table: g.RankTable}
	command.Nodes, command.RankTable = uint32(size), g.RankTable
	if g.Network != "" {
		l.Network, l.HostNetwork, command.Network = g.Network, true, g.Network
	}
	return nil
}

// needsHostNetwork takes the host policies that the caller may use.
func needsHostNetwork(allowed []string) error {
	remedy := "name a policy that has `host: true`; the operator adds one to each runner's network.policies and grants it with skerry token create --network"
	if len(allowed) > 0 {
		remedy = "set network to one of: " + strings.Join(allowed, ", ")
	}
	return unsupported("options.network", "a gang of several nodes needs a network policy that gives the host's network", remedy)
}

// hostOf returns the host policies that a token may name.
func (n Networks) hostOf(token string) []string {
	return slices.DeleteFunc(slices.Clone(n.of(token)), func(name string) bool { return !slices.Contains(n.Host, name) })
}

// withoutHost returns the names of those policies that use the gateway.
func (n Networks) withoutHost(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(n.Host, name) })
}

// checkForward keeps a token from reaching the runner's loopback through an execution that
// another token, or a workload's manifest, gave the host's network.
func (s *submitter) checkForward(ctx context.Context, h http.Header, id string) error {
	e, err := s.engine.Get(ctx, h.Get(skerryv1.HeaderAgent), id)
	if err != nil || !strings.HasSuffix(e.Tier, execution.HostNetworkTier) {
		return err
	}
	if name := e.GetCommand().GetNetwork(); !slices.Contains(s.current().Networks.hostOf(h.Get(skerryv1.HeaderNetworks)), name) {
		return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "use a token that may use that policy",
			"the execution has the host's network by the policy %q, which the runner does not offer to your token", name)
	}
	return nil
}

// checkHostNetwork refuses the options that need a network namespace or the gateway.
func checkHostNetwork(name string, o *skerryv1.RunOptions) error {
	switch {
	case o.GetNetworkFilter() != nil:
		return problem.Invalid("options.networkFilter", "leave it out, or use a policy with an allowlist", "policy %s gives the host's network, which cannot be filtered", name)
	case o.GetJoin() != "":
		return problem.Invalid("options.join", "leave it out; commands with the host's network share the runner's localhost", "policy %s gives the host's network", name)
	}
	return nil
}
