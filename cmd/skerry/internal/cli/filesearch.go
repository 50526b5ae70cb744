package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func fileGrep(a *app, workspace selector) *cobra.Command {
	req := &skerryv1.GrepFilesRequest{}
	c := &cobra.Command{
		Use: "grep PATTERN [PATH]", Short: "Search text files in the latest snapshot", Args: cobra.RangeArgs(1, 2),
		Long: "Search text files in the latest snapshot. By default PATTERN is literal and case-insensitive.\n" +
			"Binary files, symlinks and protected names such as .env are skipped.",
		Example: "  skerry file grep 'out of memory' logs\n  skerry file grep --regex --glob '**/*.py' '^def \\w+'",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Workspace, req.Pattern = workspace, args[0]
			req.Path = optional(args, 1)
			return call(cmd, a, c.Files.GrepFiles, req, func(res *skerryv1.GrepFilesResponse) (err error) {
				a.warnStale(res.RunningExecutions)
				for _, m := range res.Matches {
					cut := ""
					if m.OmittedBytes > 0 {
						cut = fmt.Sprintf(" [... %d bytes omitted]", m.OmittedBytes)
					}
					if _, err := fmt.Fprintf(a.stdout, "%s:%d:%s%s\n", display.OneLine(m.Path), m.Line, display.OneLine(m.Text), cut); err != nil {
						return err
					}
				}
				if res.NextPageToken != "" {
					_, err = fmt.Fprintf(a.stderr, "more: --page %s\n", res.NextPageToken)
				}
				return err
			})
		}),
	}
	c.Flags().BoolVarP(&req.Regex, "regex", "E", false, "treat PATTERN as an RE2 regular expression")
	c.Flags().StringVar(&req.Encoding, "encoding", "", "encoding of files that are not UTF-8 (default: detected)")
	c.Flags().BoolVar(&req.CaseSensitive, "case-sensitive", false, "match case")
	c.Flags().StringVar(&req.Glob, "glob", "", "filter files by pattern; ** matches across directories")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of lines (default 100, at most 1000)")
	pageFlag(c, &req.PageToken)
	liveFlag(c, &req.Live)
	skipIgnoredFlag(c, &req.SkipIgnored)
	c.Flags().StringVar(&req.Snapshot, "snapshot", "", "read this snapshot instead of the latest")
	return c
}

func fileGlob(a *app, workspace selector) *cobra.Command {
	req := &skerryv1.GlobFilesRequest{}
	c := &cobra.Command{
		Use: "glob PATTERN [PATH]", Short: "Find files by name in the latest snapshot, newest first", Example: "  skerry file glob '**/*.csv' results", Args: cobra.RangeArgs(1, 2),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Workspace, req.Pattern = workspace, args[0]
			req.Path = optional(args, 1)
			return call(cmd, a, c.Files.GlobFiles, req, func(res *skerryv1.GlobFilesResponse) (err error) {
				a.warnStale(res.RunningExecutions)
				for _, f := range res.Files {
					if _, err := fmt.Fprintln(a.stdout, display.OneLine(f.Path)); err != nil {
						return err
					}
				}
				if n := uint64(len(res.Files)); n < res.Total {
					_, err = fmt.Fprintf(a.stderr, "the newest %d of %d: --limit for more\n", n, res.Total)
				}
				return err
			})
		}),
	}
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of results (default 200, at most 1000)")
	liveFlag(c, &req.Live)
	skipIgnoredFlag(c, &req.SkipIgnored)
	c.Flags().StringVar(&req.Snapshot, "snapshot", "", "read this snapshot instead of the latest")
	return c
}

func fileEdit(a *app, workspace selector) *cobra.Command {
	req := &skerryv1.EditFileRequest{}
	c := &cobra.Command{
		Use: "edit PATH --old TEXT --new TEXT", Short: "Replace text in a file", Args: cobra.ExactArgs(1),
		Long:    "Replace exact text in a file and commit the change. Without --all, the text must occur exactly once.",
		Example: "  skerry file edit job.yaml --old 'epochs: 10' --new 'epochs: 20'",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Workspace, req.Path = workspace, args[0]
			return call(cmd, a, c.Files.EditFile, req, func(res *skerryv1.EditFileResponse) error {
				return a.printf("%s  %d replaced  %s\n", display.OneLine(res.File.Path), res.Replacements, res.File.Digest)
			})
		}),
	}
	c.Flags().StringVar(&req.OldString, "old", "", "exact text to replace")
	c.Flags().StringVar(&req.NewString, "new", "", "replacement text")
	c.Flags().StringVar(&req.Encoding, "encoding", "", "encoding of the file (default: detected)")
	c.Flags().BoolVar(&req.ReplaceAll, "all", false, "replace every occurrence")
	concurrentFlag(c, &req.Concurrent)
	return c
}

func skipIgnoredFlag(c *cobra.Command, skip **bool) {
	overrideFlag(c, skip, "skip-ignored", "leave out files that .gitignore excludes")
}
