package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func imageBuilds(a *app) *cobra.Command {
	c := &cobra.Command{Use: "builds", Short: "List builds and read their logs", Example: "  skerry image builds list"}
	return group(c, buildsList(a), buildsLogs(a), buildsDelete(a))
}

func buildsList(a *app) *cobra.Command {
	req := &skerryv1.ListBuildsRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List the agent's builds, newest first", Example: "  skerry image builds list --limit 10", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, imagebuild.Records(c).ListBuilds, req, func(res *skerryv1.ListBuildsResponse) error {
				defer a.warnUnreachable(res.UnreachableRunners)
				rows := [][]string{{"ID", "STATE", "NAMES", "CREATED", "EMULATED", "RESULT"}}
				for _, b := range res.Builds {
					result := cmp.Or(b.Result.GetImageId(), b.Result.GetError())
					rows = append(rows, []string{b.Id, b.State, display.OrDash(clip(strings.Join(b.Names, ","))), display.Stamp(b.Created),
						display.OrDash(clip(strings.Join(b.Result.GetEmulated(), ","))), display.OrDash(clip(result))})
				}
				return a.page(withoutEmpty(rows, "EMULATED"), res.NextPageToken)
			})
		}),
	}
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of results (default and at most 100)")
	pageFlag(c, &req.PageToken)
	return c
}

func buildsLogs(a *app) *cobra.Command {
	var follow bool
	c := &cobra.Command{
		Use: "logs ID", Short: "Print a build's log", Example: "  skerry image builds logs bd_01... --follow", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if follow {
				return followBuild(cmd.Context(), a, c, args[0])
			}
			req := &skerryv1.GetBuildRequest{BuildId: args[0], Position: new(uint32(0))}
			return call(cmd, a, imagebuild.Records(c).GetBuild, req, func(res *skerryv1.GetBuildResponse) error { return printBuildLog(a, res) })
		}),
	}
	c.Flags().BoolVarP(&follow, "follow", "f", false, "continue until the build has finished, and fail if it failed")
	return c
}

// followBuild waits for an unreachable daemon as long as the builder does.
func followBuild(ctx context.Context, a *app, c *client.Client, id string) error {
	a.waitsFor("build", id, "image builds logs --follow")
	var last *skerryv1.Build
	var reached time.Time
	for {
		res, err := imagebuild.Records(c).GetBuild(ctx, connect.NewRequest(&skerryv1.GetBuildRequest{BuildId: id, Position: new(last.GetLogLines())}))
		if err == nil {
			if len(res.Msg.Lines) > 0 || res.Msg.Build.GetState() != last.GetState() {
				err = a.print(res.Msg, func() error { return printBuildLog(a, res.Msg) })
			}
			last, reached = res.Msg.Build, time.Now()
		}
		switch {
		case err != nil && (!client.Temporary(err) || time.Since(reached) > buildrecord.Lease):
			return err
		case last.GetState() == skerryv1.StateCompleted:
			return nil
		case last.GetState() == skerryv1.StateFailed:
			return fmt.Errorf("build %s failed", id)
		case !pause.For(ctx, 500*time.Millisecond):
			return ctx.Err()
		}
	}
}

// printBuildLog ends with the build's error, which the log lacks if the builder died.
func printBuildLog(a *app, res *skerryv1.GetBuildResponse) error {
	var text strings.Builder
	failure := res.Build.GetResult().GetError()
	for _, line := range res.Lines {
		switch {
		case line.Kind == buildrecord.Output:
			text.WriteString(line.Text + "\n")
		case line.Kind != buildrecord.Error || !strings.HasPrefix(failure, line.Text):
			text.WriteString("=> " + display.OneLine(line.Text) + "\n")
		}
	}
	if failure != "" {
		text.WriteString("=> error: " + display.OneLine(failure) + "\n")
	}
	return a.printf("%s", text.String())
}

func buildsDelete(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "delete ID", Short: "Remove a build's record and log; its image stays", Example: "  skerry image builds delete bd_01...", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, imagebuild.Records(c).DeleteBuild, &skerryv1.DeleteBuildRequest{BuildId: args[0]}, func(*skerryv1.DeleteBuildResponse) error {
				return a.println("deleted", args[0])
			})
		}),
	}
}

func buildIDs(ctx context.Context, c *client.Client, _ completing) (words []cobra.Completion, _ error) {
	res, err := imagebuild.Records(c).ListBuilds(ctx, connect.NewRequest(&skerryv1.ListBuildsRequest{}))
	if err != nil {
		return nil, err
	}
	for _, b := range res.Msg.Builds {
		words = append(words, word(b.Id, b.State)...)
	}
	return words, nil
}
