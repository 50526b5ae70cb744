package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func approvals(c *client.Client) skerryv1connect.ApprovalServiceClient {
	return skerryv1connect.NewApprovalServiceClient(c.Connection())
}

func approvalCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "approval", Short: "Decide tool calls that need a person's approval", Example: "  skerry approval list"}
	return group(c, approvalDecide(a, "approve", "Allow one call"), approvalDecide(a, "deny", "Refuse a call"), &cobra.Command{
		Use: "list", Short: "List requests with their arguments", Example: "  skerry approval list", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, approvals(c).ListApprovals, &skerryv1.ListApprovalsRequest{}, func(res *skerryv1.ListApprovalsResponse) error {
				rows := [][]string{{"ID", "STATE", "CREATED", "AGENT", "TOOL", "ARGUMENTS"}}
				for _, r := range res.Approvals {
					if r.OmittedBytes > 0 {
						r.Arguments = fmt.Sprintf("[the last %d bytes are not shown] %s", r.OmittedBytes, r.Arguments)
					}
					rows = append(rows, []string{r.Id, r.State, display.Stamp(r.Created), r.Agent, r.Tool, r.Arguments})
				}
				return a.table(rows)
			})
		}),
	})
}

func approvalDecide(a *app, verb, short string) *cobra.Command {
	req := &skerryv1.DecideApprovalRequest{Approve: verb == "approve"}
	c := &cobra.Command{
		Use: verb + " ID", Short: short, Example: "  skerry approval " + verb + " ap_3f...", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.ApprovalId = args[0]
			return call(cmd, a, approvals(c).DecideApproval, req, func(res *skerryv1.DecideApprovalResponse) error {
				return a.printf("%s %s\n", res.Approval.Id, res.Approval.State)
			})
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "explanation for the agent")
	return c
}

func approvalIDs(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, approvals(c).ListApprovals, &skerryv1.ListApprovalsRequest{}, func(res *skerryv1.ListApprovalsResponse, add func(string, ...string)) {
		for _, r := range res.Approvals {
			add(r.Id, r.Agent, r.Tool)
		}
	})
}
