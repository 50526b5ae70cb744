package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/format/textfile"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func envCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "env", Short: "Manage Python and R environments",
		Long: "Manage Python and R environments. A runner stores each as a series of revisions; the current one is its head.\n" +
			"A change is built on a copy and becomes the head only if it passes its checks. Running commands keep their revision.\n" +
			"ENV is an environment's name or ID. Use one with: skerry sh --env ENV",
		Example: "  skerry env create --name science --language python\n  skerry env install science 'numpy>=1.26' pandas"}
	return group(c, envList(a), envCreate(a), envInstall(a), envUninstall(a), envRebuild(a), envHistory(a), envShow(a), envDiff(a),
		envRollback(a), envExport(a), envPin(a, "pin", true), envPin(a, "unpin", false), envCancel(a), envShip(a), envDelete(a))
}

func envList(a *app) *cobra.Command {
	var runner string
	c := &cobra.Command{
		Use: "list", Short: "List the environments that you may use on a runner", Args: cobra.NoArgs, Example: "  skerry env list\n  skerry env list --runner gpu1",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Environments.ListEnvironments, &skerryv1.ListEnvironmentsRequest{Runner: runner}, func(res *skerryv1.ListEnvironmentsResponse) error {
				rows := [][]string{{"ID", "NAME", "LANGUAGE", "MANAGER", "STATE", "REVISION", "RUNNER", "OWNER"}}
				for _, e := range res.Environments {
					owner := e.Agent
					if e.Shared {
						owner += " (base)"
					}
					rows = append(rows, []string{e.Id, e.Name, e.Language, e.Manager, e.State, fmt.Sprint(e.HeadNumber), e.Runner, owner})
				}
				return a.table(rows)
			})
		}),
	}
	runnerFlag(c, &runner)
	return c
}

func envCreate(a *app) *cobra.Command {
	req := &skerryv1.CreateEnvironmentRequest{}
	var f changeFlags
	var p packageFlags
	var lock string
	c := &cobra.Command{
		Use: "create {--name NAME | --file FILE} [PACKAGE...]", Short: "Create an environment",
		Args: func(*cobra.Command, []string) error {
			if req.Name == "" && len(p.files) == 0 {
				return errors.New("--name or --file is required")
			}
			return nil
		},
		Example: "  skerry env create --name science --language python numpy\n  skerry env create --file environment.yml\n  skerry env create --name mine --base python-base seaborn\n  skerry env create --name again --lock skerry.lock.json\n  skerry env create --name genes --language r --manager conda --channel bioconda --channel conda-forge",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			req.Packages = p.packages(args)
			if req.File, req.FileContents, err = p.read(cmd.Context(), a.stdin); err != nil {
				return err
			}
			if req.Lock, err = readLock(lock); err != nil {
				return err
			}
			req.Manager, req.Channels, req.IndexUrl, req.IdempotencyKey, req.WaitMs = f.manager, f.channels, f.index, f.key, f.firstWait()
			return change(cmd.Context(), a, c, f, c.Environments.CreateEnvironment, req)
		}),
	}
	flags := c.Flags()
	flags.StringVar(&req.Name, "name", "", "name, unique among your environments on the runner (default: from --file)")
	flags.StringVar(&req.Language, "language", "", "python or r (default: from --base, --file or --lock)")
	flags.StringVar(&req.Base, "base", "", "name or ID of the environment to start from, such as python-base or r-base")
	flags.StringVar(&req.Python, "python", "", "version of Python, such as 3.11 (default: the manager's choice)")
	flags.StringVar(&req.Runner, "runner", "", "runner to create it on (default: the agent's current runner)")
	flags.BoolVar(&req.Shared, "shared", false, "share it as a base with all agents on the runner (admin only)")
	flags.StringVar(&lock, "lock", "", "build from a lock file written by skerry env export")
	f.register(flags)
	p.register(flags)
	flags.BoolVar(&req.SkipImport, "skip-import", false, "skip the check that installed packages can be imported")
	choices(c, "language", "python", "r")
	return c
}

func readLock(path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	b, err := textfile.Read(path)
	if err == nil && len(b) == 0 {
		err = errors.New("is empty")
	}
	if err != nil {
		return nil, fmt.Errorf("--lock: %w", err)
	}
	return b, nil
}

func envInstall(a *app) *cobra.Command {
	req := &skerryv1.InstallPackagesRequest{}
	var f changeFlags
	var p packageFlags
	c := &cobra.Command{
		Use: "install ENV [PACKAGE...]", Short: "Install packages into an environment",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || len(args)+len(p.files)+len(p.editable) < 2 {
				return errors.New("give an environment, and packages or --file")
			}
			return nil
		},
		Long:    "Install packages into an environment. Use the package manager's own syntax.\nA path such as . or ./dist/NAME.whl names a project, wheel or sdist in the workspace. --file reads a local file.",
		Example: "  skerry env install science 'numpy>=1.26,<3' 'pandas[parquet]'\n  skerry env install science --file requirements.txt\n  skerry env install science -e .\n  skerry env install science ./dist/mine-1.0-py3-none-any.whl\n  skerry env install science 'samtools>=1.19' --channel bioconda --channel conda-forge",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			req.EnvironmentId, req.Packages = args[0], p.packages(args[1:])
			if req.File, req.FileContents, err = p.read(cmd.Context(), a.stdin); err != nil {
				return err
			}
			req.Manager, req.Channels, req.IndexUrl, req.IdempotencyKey, req.WaitMs = f.manager, f.channels, f.index, f.key, f.firstWait()
			return change(cmd.Context(), a, c, f, c.Environments.InstallPackages, req)
		}),
	}
	f.register(c.Flags())
	p.register(c.Flags())
	c.Flags().BoolVar(&req.SkipImport, "skip-import", false, "skip the check that installed packages can be imported")
	c.Flags().BoolVar(&req.OnlyBinary, "only-binary", false, "refuse packages that must be built from source, or run a script when they are linked (conda)")
	return c
}

func envUninstall(a *app) *cobra.Command {
	var f changeFlags
	c := &cobra.Command{
		Use: "uninstall ENV PACKAGE...", Short: "Remove packages from an environment", Args: cobra.MinimumNArgs(2), Example: "  skerry env uninstall science pandas",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return change(cmd.Context(), a, c, f, c.Environments.UninstallPackages, &skerryv1.UninstallPackagesRequest{EnvironmentId: args[0], Packages: args[1:],
				Manager: f.manager, IdempotencyKey: f.key, WaitMs: f.firstWait()})
		}),
	}
	f.registerWait(c.Flags())
	c.Flags().StringVar(&f.manager, "manager", "", "package manager (default: the environment's)")
	return c
}

func envRebuild(a *app) *cobra.Command {
	var f changeFlags
	var lock string
	c := &cobra.Command{
		Use: "rebuild ENV --lock FILE", Short: "Rebuild an environment from a lock file", Args: cobra.ExactArgs(1), Example: "  skerry env rebuild science --lock skerry.lock.json",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			b, err := readLock(lock)
			if err != nil {
				return err
			}
			return change(cmd.Context(), a, c, f, c.Environments.RebuildEnvironment, &skerryv1.RebuildEnvironmentRequest{EnvironmentId: args[0], Lock: b,
				Channels: f.channels, IndexUrl: f.index, IdempotencyKey: f.key, WaitMs: f.firstWait()})
		}),
	}
	f.register(c.Flags())
	c.Flags().StringVar(&lock, "lock", "", "lock file written by skerry env export")
	_ = c.MarkFlagRequired("lock")
	return c
}

func envHistory(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "history ENV", Short: "List the revisions of an environment, newest first", Args: cobra.ExactArgs(1), Example: "  skerry env history science",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Environments.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: args[0]}, func(res *skerryv1.ListRevisionsResponse) error {
				rows := [][]string{{"", "NUMBER", "REVISION", "STATE", "OPERATION", "PACKAGES", "SIZE", "ENDED", "ASKED"}}
				for _, r := range res.Revisions {
					head := ""
					if r.Id == res.Environment.GetHead() {
						head = "*"
					}
					state := r.State
					if r.Pinned {
						state += ", pinned"
					}
					const most = 8
					asked := strings.Join(r.PackagesAsked[:min(len(r.PackagesAsked), most)], " ")
					if more := len(r.PackagesAsked) - most; more > 0 {
						asked += fmt.Sprintf(" and %d more", more)
					}
					if r.Failure != nil {
						asked += ": " + brief(r.Failure.Detail)
					}
					rows = append(rows, []string{head, fmt.Sprint(r.Number), r.Id, state, r.Operation, fmt.Sprint(r.PackageCount), display.Size(r.Bytes), display.Stamp(r.Ended), display.OrDash(asked)})
				}
				return a.table(rows)
			})
		}),
	}
}

func envDiff(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "diff REVISION REVISION", Short: "Compare the packages of two revisions", Args: cobra.ExactArgs(2), Example: "  skerry env diff rev_01... rev_02...",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Environments.DiffRevisions, &skerryv1.DiffRevisionsRequest{Before: args[0], After: args[1]}, func(res *skerryv1.DiffRevisionsResponse) error {
				rows := [][]string{{"PACKAGE", "MANAGER", "BEFORE", "AFTER"}}
				for _, d := range res.Changes {
					one := cmp.Or(d.After, d.Before)
					rows = append(rows, []string{one.GetName(), one.GetManager(), versionText(d.Before), versionText(d.After)})
				}
				return a.table(rows)
			})
		}),
	}
}

func versionText(p *skerryv1.EnvironmentPackage) string {
	switch {
	case p == nil:
		return "-"
	case p.Build != "":
		return p.Version + " " + p.Build
	}
	return p.Version
}

func envRollback(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "rollback ENV REVISION", Short: "Return an environment to an earlier revision", Args: cobra.ExactArgs(2), Example: "  skerry env rollback science rev_01...",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Environments.RollbackEnvironment, &skerryv1.RollbackEnvironmentRequest{EnvironmentId: args[0], RevisionId: args[1]}, func(res *skerryv1.RollbackEnvironmentResponse) error {
				warnOutdated(a, res.Environment)
				return a.printf("%s is at revision %d, %s\n", res.Environment.GetName(), res.Environment.GetHeadNumber(), res.Environment.GetHead())
			})
		}),
	}
}

func envExport(a *app) *cobra.Command {
	req := &skerryv1.ExportEnvironmentRequest{}
	c := &cobra.Command{
		Use: "export ENV", Short: "Write an environment as a lock file to standard output", Args: cobra.ExactArgs(1),
		Example: "  skerry env export science > skerry.lock.json\n  skerry env export science --format requirements",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.EnvironmentId = args[0]
			return call(cmd, a, c.Environments.ExportEnvironment, req, func(res *skerryv1.ExportEnvironmentResponse) (err error) {
				_, err = a.stdout.Write(res.Content)
				return err
			})
		}),
	}
	c.Flags().StringVar(&req.RevisionId, "revision", "", "revision to export (default: the head)")
	c.Flags().StringVar(&req.Format, "format", "lock", "lock, requirements (pip freeze), pylock (pylock.toml), environment (environment.yml), explicit (conda) or renv")
	choices(c, "format", "lock", "requirements", "pylock", "environment", "explicit", "renv")
	return c
}

func envPin(a *app, name string, pinned bool) *cobra.Command {
	short := "Protect a revision from automatic removal"
	if !pinned {
		short = "Allow automatic removal of a pinned revision"
	}
	return &cobra.Command{
		Use: name + " REVISION", Short: short, Args: cobra.ExactArgs(1), Example: "  skerry env " + name + " rev_01...",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Environments.PinRevision, &skerryv1.PinRevisionRequest{RevisionId: args[0], Pinned: pinned}, func(res *skerryv1.PinRevisionResponse) error {
				return a.printf("%s %sned\n", res.Revision.GetId(), name)
			})
		}),
	}
}

func envCancel(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "cancel REVISION", Short: "Cancel an unfinished environment change", Args: cobra.ExactArgs(1), Example: "  skerry env cancel rev_01...",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Environments.CancelChange, &skerryv1.CancelChangeRequest{RevisionId: args[0]}, func(res *skerryv1.CancelChangeResponse) error {
				return a.printf("%s is %s\n", res.Revision.GetId(), res.Revision.GetState())
			})
		}),
	}
}

func envDelete(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "delete ENV", Short: "Delete an environment. Commands that use it continue", Args: cobra.ExactArgs(1), Example: "  skerry env delete science",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Environments.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: args[0]}, func(res *skerryv1.DeleteEnvironmentResponse) error {
				return a.printf("%s deleted\n", args[0])
			})
		}),
	}
}
