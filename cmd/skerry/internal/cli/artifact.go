package cli

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/filecopy"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func artifactCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "artifact", Short: "Share versioned result files within a project",
		Example: "  skerry artifact declare results/report.md\n  skerry artifact list\n  skerry artifact get report.md"}
	return group(c, artifactDeclare(a), artifactList(a), artifactShow(a), artifactRead(a), artifactGet(a), artifactCopy(a), artifactRecipe(a), artifactRerun(a), artifactDelete(a))
}

// artifactNamed takes the name of an artifact, or its id, which no name looks like.
func artifactNamed(text string, version uint32) *skerryv1.ArtifactSelector {
	if _, err := ids.Parse(ids.Artifact, text); err == nil {
		return &skerryv1.ArtifactSelector{Id: text, Version: version}
	}
	return &skerryv1.ArtifactSelector{Name: text, Version: version}
}

func versionFlag(c *cobra.Command, version *uint32, usage string) {
	c.Flags().Uint32Var(version, "version", 0, usage)
}

func artifactDeclare(a *app) *cobra.Command {
	req, runner, workspace := &skerryv1.DeclareArtifactsRequest{}, "", ""
	c := &cobra.Command{
		Use: "declare PATH...", Short: "Publish workspace files or directories as artifacts",
		Long: "Publish the committed content of workspace files or directories as artifacts. Declaring a changed file again adds a version.\n" +
			"A version keeps its recipe: the command that wrote the file, with its input files, environment and image, and the chain of steps from the sources.\n" +
			"If it is not known which command wrote a file, the candidates are listed; choose one with --execution.\n" +
			"The exit code is 0 only if all files were declared.",
		Example: "  skerry artifact declare results/report.md --description 'what we found'\n  skerry artifact declare new.csv --name table.csv --base av_01...",
		Args:    cobra.MinimumNArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Paths, req.Workspace = args, &skerryv1.WorkspaceSelector{Runner: runner, Id: workspace}
			res, err := c.Artifacts.DeclareArtifacts(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			warnUnrecorded(cmd.Context(), a, c, res.Msg, req.NoChain)
			return showDeclared(a, res.Msg)
		}),
	}
	c.Flags().StringVar(&req.Name, "name", "", "artifact name, for a single file (default: the file name)")
	c.Flags().StringVar(&req.Description, "description", "", "description of the artifact")
	c.Flags().StringVar(&req.BaseVersionId, "base", "", "fail unless this version ID is the latest, for a single file")
	c.Flags().BoolVar(&req.NoRecipe, "no-recipe", false, "do not keep the recipe, which counts toward the storage quota")
	c.Flags().BoolVar(&req.NoChain, "no-chain", false, "keep only the recipe's last step, without the earlier steps and their files")
	c.Flags().StringVar(&req.ExecutionId, "execution", "", "ID of the execution that made the file, if it is one of several candidates")
	c.Flags().StringVar(&runner, "runner", "", "use the workspace on this runner (default: the agent's current runner)")
	c.Flags().StringVar(&workspace, "workspace", "", "use the workspace with this ID")
	return c
}

func showDeclared(a *app, res *skerryv1.DeclareArtifactsResponse) error {
	rows, failed := [][]string{{"PATH", "ARTIFACT", "VERSION", "ID", "SIZE", "WHY NOT", "RECIPE"}}, false
	if running := res.RunningExecutions; len(running) > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: committed files only; running executions may have rewritten them, so declare them again after the end of: %s\n", strings.Join(running, ", "))
	}
	for _, d := range res.Results {
		v, why := d.GetArtifact().GetLatest(), "-"
		if p := d.Problem; p != nil {
			failed = true
			rows = append(rows, []string{d.Path, "-", "-", "-", "-", strings.TrimSuffix(d.Message+"; "+p.Remedy, "; "), "-"})
			continue
		}
		if d.Unchanged {
			why = "content is unchanged"
		}
		rows = append(rows, []string{d.Path, d.Artifact.Name, fmt.Sprint(v.Number), v.Id, fmt.Sprint(v.Size), why, outcome.Recipe(v.Recipe)})
	}
	show := func() error {
		if err := a.table(rows); err != nil {
			return err
		}
		return showAuthors(a, res)
	}
	if err := a.print(res, show); err != nil || !failed {
		return err
	}
	return &exitError{code: 1}
}

func artifactList(a *app) *cobra.Command {
	req := &skerryv1.ListArtifactsRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List the project's artifacts by name", Example: "  skerry artifact list", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Artifacts.ListArtifacts, req, func(res *skerryv1.ListArtifactsResponse) (err error) {
				rows := [][]string{{"NAME", "VERSION", "SIZE", "KIND", "DECLARED", "BY", "ON", "STATE"}}
				for _, x := range res.Artifacts {
					v := x.GetLatest()
					rows = append(rows, []string{x.Name, fmt.Sprint(v.GetNumber()), fmt.Sprint(v.GetSize()), v.GetPreview(), display.Stamp(v.GetCreated()), v.GetOrigin().GetAgent(), v.GetOrigin().GetRunner(), v.GetState()})
				}
				if err := a.table(rows); err != nil || res.NextPageToken == "" {
					return err
				}
				_, err = fmt.Fprintf(a.stderr, "more: --page %q\n", res.NextPageToken)
				return err
			})
		}),
	}
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of results (default 50, at most 200)")
	pageFlag(c, &req.PageToken)
	c.Flags().StringVar(&req.Project, "project", "", "list this project's artifacts (admin only)")
	return c
}

func artifactShow(a *app) *cobra.Command {
	req := &skerryv1.GetArtifactRequest{}
	c := &cobra.Command{
		Use: "show NAME", Short: "Show an artifact and its versions, newest first", Example: "  skerry artifact show report.md", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Artifact = artifactNamed(args[0], 0)
			return call(cmd, a, c.Artifacts.GetArtifact, req, func(res *skerryv1.GetArtifactResponse) error {
				x := res.Artifact
				if _, err := fmt.Fprintf(a.stdout, "%s  %s  %d versions, %d bytes, made by %s\n", display.OneLine(x.Name), x.Id, x.Versions, x.Bytes, x.Agent); err != nil {
					return err
				}
				if x.Description != "" {
					_, _ = fmt.Fprintln(a.stdout, display.OneLine(x.Description))
				}
				rows := [][]string{{"VERSION", "ID", "DECLARED", "SIZE", "DIGEST", "BY", "FROM", "KEPT ON", "STATE", "RECIPE"}}
				for _, v := range res.Versions {
					o := v.GetOrigin()
					for _, runner := range v.DamagedRunners {
						v.Runners = append(v.Runners, runner+" (damaged)")
					}
					rows = append(rows, []string{fmt.Sprint(v.Number), v.Id, display.Stamp(v.Created), fmt.Sprint(v.Size), short(v.Digest), o.GetAgent(),
						o.GetWorkspace() + ":" + o.GetPath(), display.OrDash(strings.Join(v.Runners, ", ")), v.State, outcome.Recipe(v.Recipe)})
				}
				return a.page(rows, res.NextPageToken)
			})
		}),
	}
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of versions (default 50, at most 200)")
	pageFlag(c, &req.PageToken)
	return c
}

func artifactRead(a *app) *cobra.Command {
	var version uint32
	c := &cobra.Command{
		Use: "read NAME", Short: "Print an artifact, or list the files of a directory", Example: "  skerry artifact read report.md --version 2", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if a.json {
				return call(cmd, a, c.Artifacts.ReadArtifact, &skerryv1.ReadArtifactRequest{Artifact: artifactNamed(args[0], version)}, silent)
			}
			sel, v, err := findVersion(cmd.Context(), c, artifactNamed(args[0], version))
			if err != nil {
				return err
			}
			if v.GetPreview() == skerryv1.PreviewDirectory {
				return listArtifact(cmd.Context(), a, c, sel)
			}
			_, err = filecopy.DownloadArtifact(cmd.Context(), c.Artifacts, sel, a.stdout)
			return err
		}),
	}
	versionFlag(c, &version, "version number (default: the latest)")
	return c
}

func artifactGet(a *app) *cobra.Command {
	var version uint32
	var local string
	c := &cobra.Command{
		Use: "get NAME", Short: "Download an artifact", Example: "  skerry artifact get report.md -o /tmp/report.md", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			v, err := a.getArtifact(cmd.Context(), c, artifactNamed(args[0], version), cmp.Or(local, filepath.Base(args[0])))
			if err != nil || !a.json {
				return err
			}
			return a.printJSON(v)
		}),
	}
	versionFlag(c, &version, "version number (default: the latest)")
	c.Flags().StringVarP(&local, "output", "o", "", "local file or directory to write (default: the artifact's name)")
	return c
}

func artifactCopy(a *app) *cobra.Command {
	req, runner, workspace, version := &skerryv1.CopyArtifactRequest{}, "", "", uint32(0)
	c := &cobra.Command{
		Use: "copy NAME --to PATH", Short: "Copy an artifact into a workspace", Example: "  skerry artifact copy table.csv --to input/table.csv", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Artifact, req.Workspace = artifactNamed(args[0], version), &skerryv1.WorkspaceSelector{Runner: runner, Id: workspace}
			return call(cmd, a, c.Artifacts.CopyArtifact, req, func(res *skerryv1.CopyArtifactResponse) error {
				return a.printf("%s  %d bytes  %s\n", display.OneLine(res.Path), res.Size, res.Digest)
			})
		}),
	}
	versionFlag(c, &version, "version number (default: the latest)")
	c.Flags().StringVar(&req.Path, "to", "", "destination path in the workspace")
	concurrentFlag(c, &req.Concurrent)
	c.Flags().StringVar(&req.IfExists, "if-exists", "error", "action if the destination exists: error or overwrite")
	c.Flags().StringVar(&runner, "runner", "", "use the workspace on this runner (default: the agent's current runner)")
	c.Flags().StringVar(&workspace, "workspace", "", "use the workspace with this ID")
	choices(c, "if-exists", "error", "overwrite")
	_ = c.MarkFlagRequired("to")
	return c
}

func artifactDelete(a *app) *cobra.Command {
	var version uint32
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete an artifact with all its versions, or one older version", Example: "  skerry artifact delete table.csv --version 1", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Artifacts.DeleteArtifact, &skerryv1.DeleteArtifactRequest{Artifact: artifactNamed(args[0], version)}, silent)
		}),
	}
	versionFlag(c, &version, "delete only this version, which must not be the latest")
	return c
}
