package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func clusterCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "cluster", Short: "Manage the coordinator cluster (admin only)", Example: "  skerry cluster status"}
	return group(c, clusterStatus(a), clusterMembers(a), clusterRemove(a), clusterTransfer(a), clusterBackup(a), clusterSnapshot(a), clusterSnapshots(a), clusterRestore(a),
		clusterJoinToken(a), clusterDeny(a), clusterCA(a), clusterRotateCA(a))
}

func clusterStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the cluster's health, leader and members", Example: "  skerry cluster status --json", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Cluster.GetClusterStatus, &skerryv1.GetClusterStatusRequest{}, func(res *skerryv1.GetClusterStatusResponse) error {
				return printStatus(a, res)
			})
		}),
	}
}

func printStatus(a *app, s *skerryv1.GetClusterStatusResponse) error {
	health := "healthy"
	if !s.Healthy {
		health = "NOT HEALTHY"
	}
	if _, err := fmt.Fprintf(a.stdout, "cluster %s is %s and tolerates the loss of %d voters\nleader %s, term %d, applied %d, command version %d\n\n",
		s.ClusterId, health, s.FailureTolerance, display.OneLine(s.Leader), s.Term, s.AppliedIndex, s.CommandVersion); err != nil {
		return err
	}
	return printMembers(a, s.Members)
}

func printMembers(a *app, members []*skerryv1.ClusterMember) error {
	rows := [][]string{{"NAME", "ROLE", "HEALTHY", "CONTACT", "INDEX", "VERSION", "COMMANDS", "RAFT", "API", "PROBLEM"}}
	for _, m := range members {
		contact := "-"
		if m.LastContactMs != nil {
			contact = (time.Duration(m.GetLastContactMs()) * time.Millisecond).String()
		}
		rows = append(rows, []string{m.Name, m.Role, fmt.Sprint(m.Healthy), contact, fmt.Sprint(m.LastIndex), display.OrDash(m.Version),
			fmt.Sprint(m.CommandVersion), m.Address, display.OrDash(m.Endpoint), display.OrDash(m.Problem)})
	}
	return a.table(rows)
}

func clusterMembers(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "members", Short: "List the coordinators", Example: "  skerry cluster members", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Cluster.ListMembers, &skerryv1.ListMembersRequest{}, func(res *skerryv1.ListMembersResponse) error {
				return printMembers(a, res.Members)
			})
		}),
	}
}

func clusterRemove(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "Permanently remove a coordinator from the cluster", Args: cobra.ExactArgs(1),
		Long: "Permanently remove a running or failed coordinator. This is refused if too few healthy ones would remain.\n" +
			"A running coordinator stops. To rejoin, it needs an empty data_dir and a new join token.",
		Example: "  skerry cluster remove coordinator-3",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			res, err := removeMember(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			return a.report(res.Msg, "%s removed\n", display.OneLine(args[0]))
		}),
	}
}

// removeMember repeats the call when leadership moves, as it does when the leader
// itself is to be removed.
func removeMember(ctx context.Context, c *client.Client, name string) (*connect.Response[skerryv1.RemoveMemberResponse], error) {
	const attempts, between = 5, 500 * time.Millisecond
	for i := 1; ; i++ {
		res, err := c.Cluster.RemoveMember(ctx, connect.NewRequest(&skerryv1.RemoveMemberRequest{Name: name}))
		if problem.Of(err).GetReason() != problem.NotLeader || i == attempts {
			return res, err
		}
		if !pause.For(ctx, between) {
			return nil, errors.Join(err, ctx.Err())
		}
	}
}

func clusterTransfer(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "transfer-leadership [NAME]", Short: "Make another coordinator the leader", Args: cobra.MaximumNArgs(1),
		Example: "  skerry cluster transfer-leadership coordinator-2",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req := &skerryv1.TransferLeadershipRequest{Name: optional(args, 0)}
			return call(cmd, a, c.Cluster.TransferLeadership, req, func(res *skerryv1.TransferLeadershipResponse) error {
				return a.printf("%s leads\n", display.OneLine(res.Leader))
			})
		}),
	}
}
