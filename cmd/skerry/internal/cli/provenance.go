package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/outcome"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func fileProvenance(a *app, workspace selector) *cobra.Command {
	req := &skerryv1.GetFileProvenanceRequest{}
	c := &cobra.Command{
		Use: "provenance PATH", Short: "Show what produced each version of a file, newest first", Example: "  skerry file provenance results/table.csv", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Workspace, req.Path = workspace, args[0]
			return call(cmd, a, c.Files.GetFileProvenance, req, func(res *skerryv1.GetFileProvenanceResponse) error {
				rows := [][]string{{"TIME", "CHANGE", "DIGEST", "MADE BY", "WITH", "DECLARED AS"}}
				for _, r := range res.Revisions {
					by, with := originColumns(r)
					if expired := outcome.Expired(r); expired != "" {
						with = strings.TrimPrefix(with+"; ", "-; ") + expired
					}
					rows = append(rows, []string{display.Stamp(r.GetRevision().GetRevision().GetTime()), r.GetRevision().GetChange(), short(r.GetRevision().GetFile().GetDigest()), by, with, declaredAs(r)})
				}
				return a.page(rows, res.NextPageToken)
			})
		}),
	}
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of changes (default 20, at most 100)")
	pageFlag(c, &req.PageToken)
	return c
}

// declaredAs names the artifacts that have a revision's bytes.
func declaredAs(o *skerryv1.FileOrigin) string {
	var names []string
	for _, v := range o.GetArtifactVersions() {
		names = append(names, fmt.Sprintf("%s version %d", v.GetName(), v.GetVersion()))
	}
	return display.OrDash(strings.Join(names, ", "))
}

// originColumns say who made a revision and by what.
func originColumns(o *skerryv1.FileOrigin) (by, with string) {
	r := o.GetRevision()
	switch e, t := o.GetExecution(), o.GetTransfer(); {
	case r.GetChange() == "kept":
		return "unknown", "-"
	case len(o.GetOverlapping()) > 0:
		var ids, commands []string
		for _, e := range o.Overlapping {
			if ids = append(ids, e.ExecutionId); e.Command != nil {
				commands = append(commands, commandText(e.Command))
			}
		}
		if kind := r.GetRevision().GetSourceKind(); kind != "execution" && kind != "checkpoint" {
			ids = append(ids, kind+" "+r.GetRevision().GetSource())
		}
		return "uncertain; overlapping: " + strings.Join(ids, ", "), display.OrDash(strings.Join(commands, ", "))
	case e != nil:
		with = commandText(e.Command)
		if use := e.Environment; use != nil {
			with += fmt.Sprintf(" (environment %s, revision %d)", use.Name, use.Revision)
		}
		return "execution " + e.ExecutionId, with
	case o.GetArtifact().GetName() != "":
		return fmt.Sprintf("artifact %s", o.GetArtifact().GetName()), fmt.Sprintf("version %d", o.GetArtifact().GetVersion())
	case t.GetSourceWorkspace() != "":
		return "transfer " + t.TransferId, fmt.Sprintf("%s:%s on %s", t.SourceWorkspace, t.SourcePath, t.SourceRunner)
	}
	return r.GetRevision().GetSourceKind() + " " + r.GetRevision().GetSource(), "-"
}
