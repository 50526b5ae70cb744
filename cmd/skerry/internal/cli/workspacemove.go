package cli

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func workspaceReplicate(a *app) *cobra.Command {
	req := &skerryv1.SetReplicationRequest{}
	var every time.Duration
	c := &cobra.Command{
		Use: "replicate WORKSPACE", Short: "Set when a workspace is replicated to another runner",
		Example: "  skerry workspace replicate ws_01... --policy on_commit\n  skerry workspace replicate ws_01... --every 10m --to node18", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if cmd.Flags().Changed("every") {
				if every < time.Second || every/time.Second > math.MaxUint32 {
					return usage(cmd, fmt.Errorf("--every %s is out of range; use 10s to 168h", every))
				}
				if req.Policy != "" && req.Policy != skerryv1.ReplicateInterval {
					return usage(cmd, errors.New("--every requires --policy interval"))
				}
				req.Policy, req.IntervalS = skerryv1.ReplicateInterval, uint32(every/time.Second)
			}
			req.Workspace = args[0]
			return call(cmd, a, c.Workspaces.SetReplication, req, func(res *skerryv1.SetReplicationResponse) error {
				r := res.GetWorkspace().GetReplication()
				if r.GetRunner() == "" {
					return a.printf("%s: policy %s, no replica\n", args[0], r.GetPolicy())
				}
				if r.GetDamage() != "" {
					return a.printf("%s: policy %s, the replica is behind: %s\n", args[0], r.GetPolicy(), r.GetDamage())
				}
				return a.printf("%s: policy %s, commit %d is replicated on %s\n", args[0], r.GetPolicy(), r.GetSeq(), r.GetRunner())
			})
		}),
	}
	c.Flags().StringVar(&req.Policy, "policy", "", "none, on_commit or interval (default: the coordinator's replication.policy)")
	c.Flags().DurationVar(&every, "every", 0, "time between copies; implies --policy interval")
	c.Flags().StringVar(&req.Target, "to", "", "runner for the replica (default: chosen automatically)")
	choices(c, "policy", skerryv1.ReplicateNone, skerryv1.ReplicateOnCommit, skerryv1.ReplicateInterval)
	return c
}

func workspaceReassign(a *app) *cobra.Command {
	req := &skerryv1.ReassignWorkspaceRequest{}
	c := &cobra.Command{
		Use: "reassign WORKSPACE", Short: "Move a workspace to another runner, or recover a lost one (admin only)",
		Long: "Files, retained history and environments move together. Running commands are cancelled.\n" +
			"If the old runner is down or has lost the workspace, the best remaining copy is used; an outdated or damaged one needs --accept-loss.\n" +
			"What the old runner has stays readable as a branch.",
		Example: "  skerry workspace reassign ws_01...\n  skerry workspace reassign ws_01... --to node18 --accept-loss", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Workspace = args[0]
			a.ifInterrupted("the move of %s may continue; see: skerry workspace list --all", args[0])
			return call(cmd, a, c.Workspaces.ReassignWorkspace, req, func(res *skerryv1.ReassignWorkspaceResponse) error {
				w, b := res.GetWorkspace(), res.GetBranch()
				text := fmt.Sprintf("%s is on %s under epoch %d", w.Id, w.Runner, w.Epoch)
				if b != nil {
					text += fmt.Sprintf("; the copy on %s is branch %s", b.Runner, b.Id)
				}
				if w.State == skerryv1.WorkspaceRestoring && w.Detail != "" {
					fmt.Fprintln(a.stderr, "The restore has not finished:", w.Detail)
				} else if w.State == skerryv1.WorkspaceRestoring {
					fmt.Fprintln(a.stderr, "The restore is in progress. Keep the runners up until skerry workspace list --all shows it as ready.")
				}
				return a.println(text)
			})
		}),
	}
	c.Flags().StringVar(&req.To, "to", "", "destination runner (default: the replica's runner, or chosen automatically)")
	c.Flags().BoolVar(&req.AcceptLoss, "accept-loss", false, "continue from an outdated copy, without damaged files, or empty if there is none")
	return c
}

func workspaceBranches(a *app) *cobra.Command {
	req := &skerryv1.ListBranchesRequest{}
	return &cobra.Command{
		Use: "branches [WORKSPACE]", Short: "List the read-only copies that reassigned workspaces left behind",
		Example: "  skerry workspace branches\n  skerry transfer start ws_01...:results ws_01... --branch br_01...", Args: cobra.MaximumNArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Workspace = optional(args, 0)
			return call(cmd, a, c.Workspaces.ListBranches, req, func(res *skerryv1.ListBranchesResponse) error {
				rows := [][]string{{"ID", "WORKSPACE", "RUNNER", "STATE", "EPOCH", "COMMITS", "HEAD", "SINCE", "SIZE", "DELETION"}}
				for _, b := range res.Branches {
					rows = append(rows, []string{b.Id, b.Workspace, b.Runner, b.State, fmt.Sprint(b.Epoch), fmt.Sprint(b.GetHead().GetSeq()), short(b.GetHead().GetDigest()), display.Stamp(b.Created),
						display.Size(b.GetHead().GetBytes()), display.OrDash(b.DeletionId)})
					if b.Damage != "" {
						fmt.Fprintf(a.stderr, "%s is damaged: %s\n", b.Id, b.Damage)
					}
				}
				return a.table(rows)
			})
		}),
	}
}

// workspaceProblems describes why a workspace is not ready, and its damage.
func workspaceProblems(w *skerryv1.Workspace) string {
	var notes []string
	if w.GetDetail() != "" {
		notes = append(notes, w.GetDetail())
	}
	if w.GetDamage() != "" {
		notes = append(notes, w.GetDamage())
	}
	if damage := w.GetReplication().GetDamage(); damage != "" {
		notes = append(notes, "the replica is behind: "+damage)
	}
	return strings.Join(notes, "; ")
}

// withProblems adds a column to the table of workspaces if any of them has a problem.
func withProblems(rows [][]string, all []*skerryv1.Workspace) [][]string {
	if !slices.ContainsFunc(all, func(w *skerryv1.Workspace) bool { return workspaceProblems(w) != "" }) {
		return rows
	}
	rows[0] = append(rows[0], "PROBLEM")
	for i, w := range all {
		rows[i+1] = append(rows[i+1], display.OrDash(workspaceProblems(w)))
	}
	return rows
}
