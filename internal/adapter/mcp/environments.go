package mcp

import (
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Environments keeps environments of packages.
type Environments interface {
	ListEnvironments(context.Context, *connect.Request[skerryv1.ListEnvironmentsRequest]) (*connect.Response[skerryv1.ListEnvironmentsResponse], error)
	CreateEnvironment(context.Context, *connect.Request[skerryv1.CreateEnvironmentRequest]) (*connect.Response[skerryv1.CreateEnvironmentResponse], error)
	InstallPackages(context.Context, *connect.Request[skerryv1.InstallPackagesRequest]) (*connect.Response[skerryv1.InstallPackagesResponse], error)
	UninstallPackages(context.Context, *connect.Request[skerryv1.UninstallPackagesRequest]) (*connect.Response[skerryv1.UninstallPackagesResponse], error)
	ListRevisions(context.Context, *connect.Request[skerryv1.ListRevisionsRequest]) (*connect.Response[skerryv1.ListRevisionsResponse], error)
	GetRevision(context.Context, *connect.Request[skerryv1.GetRevisionRequest]) (*connect.Response[skerryv1.GetRevisionResponse], error)
	RollbackEnvironment(context.Context, *connect.Request[skerryv1.RollbackEnvironmentRequest]) (*connect.Response[skerryv1.RollbackEnvironmentResponse], error)
	ExportEnvironment(context.Context, *connect.Request[skerryv1.ExportEnvironmentRequest]) (*connect.Response[skerryv1.ExportEnvironmentResponse], error)
	ShipEnvironment(context.Context, *connect.Request[skerryv1.ShipEnvironmentRequest]) (*connect.Response[skerryv1.ShipEnvironmentResponse], error)
	DeleteEnvironment(context.Context, *connect.Request[skerryv1.DeleteEnvironmentRequest]) (*connect.Response[skerryv1.DeleteEnvironmentResponse], error)
}

const (
	// listedEnvironments, listedRevisions and listedPackages bound what is shown.
	listedEnvironments = 100
	listedRevisions    = 50
	listedPackages     = 200
)

type environmentArgs struct {
	ID string `json:"environmentId" jsonschema:"Name or ID from environment_list."`
}

// packageArgs say what to install.
type packageArgs struct {
	Packages   []string `json:"packages,omitempty" max:"128" jsonschema:"Packages in the manager's syntax: numpy>=1.26,<3 for pip, python=3.11 for conda, names for R. '.', '-e .' or ./path installs a project, wheel or sdist from the workspace. pip options such as --no-deps or --no-build-isolation are entries too."`
	File       string   `json:"file,omitempty" jsonschema:"Workspace path of environment.yml, requirements.txt, pyproject.toml, pixi.toml, a lock (uv, poetry, pylock, pixi, conda-lock, renv) or an exported file."`
	Channels   []string `json:"channels,omitempty" max:"16" jsonschema:"Conda channels. The runner must allow them."`
	Index      string   `json:"indexUrl,omitempty" jsonschema:"Package index for pip. The runner must allow it."`
	SkipImport bool     `json:"skip_import,omitempty" jsonschema:"Skip the import check, for packages that need a device to load."`
}

var environmentTools = []tool{{
	name: "environment_list", title: "List environments", toolset: "environments", permission: skerryv1.PermissionEnvironments, effect: readOnly,
	description: "List your Python and R environments on a runner, and the shared base environments. To use one, pass its name or ID to run_shell as environment_id.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Runner string `json:"runner_id,omitempty" jsonschema:"Runner to list. Default: your current runner."`
	}) (*result, error) {
		return forward(ctx, c.Environments.ListEnvironments, &skerryv1.ListEnvironmentsRequest{Runner: a.Runner}, func(r *skerryv1.ListEnvironmentsResponse) string {
			head := truncate(&r.Environments, listedEnvironments, "environments")
			return head + rows(r.Environments, func(e *skerryv1.Environment) string { return environmentText(e) + "\n" })
		})
	}),
}, {
	name: "environment_create", title: "Create an environment", toolset: "environments", permission: skerryv1.PermissionEnvironments, effect: destructive,
	description: "Create a Python or R environment, empty or from a base, packages or a dependency file. It is mounted read-only at /opt/env for commands that use it.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Name     string `json:"name,omitempty" max:"80" jsonschema:"Name, unique among your environments on the runner. Required unless the file has one. May contain letters, digits, spaces and . _ -"`
		Language string `json:"language,omitempty" enum:"python,r" jsonschema:"Required unless a base or file implies it."`
		Base     string `json:"baseEnvironmentId,omitempty" jsonschema:"Name or ID of the environment to start from, such as python-base (numpy, pandas, scipy, matplotlib) or r-base (data.table, tidyverse)."`
		Manager  string `json:"manager,omitempty" enum:"pip,uv,conda,cran,bioconductor" jsonschema:"Package manager. Default: the first one available on the runner."`
		Python   string `json:"python,omitempty" jsonschema:"Python version, such as 3.11, if the package manager can select one."`
		Runner   string `json:"runner_id,omitempty" jsonschema:"Runner to create it on. Default: your current runner."`
		packageArgs
		changeArgs
	}) (*result, error) {
		return a.start(ctx, c, func(key string, ms *uint32) (change, error) {
			return invoke(ctx, c.Environments.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: a.Name, Language: a.Language,
				Base: a.Base, Manager: a.Manager, Python: a.Python, Runner: a.Runner, Packages: a.Packages, File: a.File,
				Channels: a.Channels, IndexUrl: a.Index, SkipImport: a.SkipImport, IdempotencyKey: key, WaitMs: ms})
		})
	}),
}, {
	name: "environment_install", title: "Install packages", toolset: "environments", permission: skerryv1.PermissionEnvironments, effect: destructive,
	description: "Install packages or a dependency file into one of your environments as a new revision. If any installation or check fails, the environment is unchanged. " +
		"Running commands keep their revision.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		environmentArgs
		packageArgs
		Manager string `json:"manager,omitempty" enum:"pip,uv,conda,cran,bioconductor" jsonschema:"Package manager. Default: the environment's."`
		changeArgs
	}) (*result, error) {
		return a.start(ctx, c, func(key string, ms *uint32) (change, error) {
			return invoke(ctx, c.Environments.InstallPackages, &skerryv1.InstallPackagesRequest{EnvironmentId: a.ID, Packages: a.Packages, File: a.File,
				Manager: a.Manager, Channels: a.Channels, IndexUrl: a.Index, SkipImport: a.SkipImport, IdempotencyKey: key, WaitMs: ms})
		})
	}),
}, {
	name: "environment_uninstall", title: "Remove packages", toolset: "environments", permission: skerryv1.PermissionEnvironments, effect: destructive,
	description: "Remove packages from one of your environments as a new revision. Fails without changes if other packages depend on them.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		environmentArgs
		Packages []string `json:"packages" max:"128" jsonschema:"Package names."`
		Manager  string   `json:"manager,omitempty" enum:"pip,uv,conda,cran,bioconductor" jsonschema:"Package manager. Default: the environment's."`
		changeArgs
	}) (*result, error) {
		return a.start(ctx, c, func(key string, ms *uint32) (change, error) {
			return invoke(ctx, c.Environments.UninstallPackages, &skerryv1.UninstallPackagesRequest{EnvironmentId: a.ID, Packages: a.Packages, Manager: a.Manager, IdempotencyKey: key, WaitMs: ms})
		})
	}),
}, {
	name: "environment_history", title: "Show an environment's revisions", toolset: "environments", permission: skerryv1.PermissionEnvironments, effect: readOnly,
	description: "List an environment's revisions, newest first. With revision_id, show that revision's build steps and, without wait_ms, all its packages. Read a step's output with execution_logs.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		ID       string `json:"environmentId,omitempty" jsonschema:"Name or ID from environment_list. Required unless revision_id is set."`
		Revision string `json:"revision_id,omitempty" jsonschema:"Revision to show."`
		Wait     uint32 `json:"wait_ms,omitempty" max:"3600000" jsonschema:"Milliseconds to wait for a build, within your client's timeout. Default: 0."`
	}) (*result, error) {
		if a.Revision != "" {
			return revision(ctx, c, a.Revision, a.Wait)
		}
		if err := awaitBuild(ctx, c, a.ID, a.Wait); err != nil {
			return nil, err
		}
		return forward(ctx, c.Environments.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: a.ID}, func(res *skerryv1.ListRevisionsResponse) string {
			res.Revisions = res.Revisions[:min(len(res.Revisions), listedRevisions)]
			return environmentText(res.Environment) + "\n" + rows(res.Revisions, func(r *skerryv1.EnvironmentRevision) string {
				summarize(r)
				return revisionText(r, r.GetId() == res.Environment.GetHead()) + "\n"
			})
		})
	}),
}, {
	name: "environment_rollback", title: "Roll back an environment", toolset: "environments", permission: skerryv1.PermissionEnvironments, effect: idempotent,
	description: "Make an earlier revision of one of your environments current again. Running commands keep their revision.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		environmentArgs
		Revision string `json:"revision_id" jsonschema:"Revision ID from environment_history."`
	}) (*result, error) {
		res, err := invoke(ctx, c.Environments.RollbackEnvironment, &skerryv1.RollbackEnvironmentRequest{EnvironmentId: a.ID, RevisionId: a.Revision})
		if err != nil {
			return nil, err
		}
		return message(res.Environment, strings.TrimSpace(environmentText(res.Environment)+"\n"+outdatedText(res.Environment)))
	}),
}, {
	name: "environment_export", title: "Export an environment", toolset: "environments", permission: skerryv1.PermissionEnvironments, effect: readOnly,
	description: "Export an environment's package list as a Skerry lock file, from which it can be rebuilt, or in the format of pip, conda or renv.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		environmentArgs
		Revision string `json:"revision_id,omitempty" jsonschema:"Revision to export. Default: the current one."`
		Format   string `json:"format,omitempty" enum:"lock,requirements,explicit,renv,environment,pylock" jsonschema:"lock (default), requirements (pip freeze), pylock, environment (environment.yml), explicit (conda) or renv."`
	}) (*result, error) {
		res, err := invoke(ctx, c.Environments.ExportEnvironment, &skerryv1.ExportEnvironmentRequest{EnvironmentId: a.ID, RevisionId: a.Revision, Format: a.Format})
		if err != nil {
			return nil, err
		}
		out := &skerryv1.ExportEnvironmentResponse{FileName: res.FileName, RevisionId: res.RevisionId}
		if len(res.Content) > maxExport {
			return message(out, fmt.Sprintf("%s has %d bytes, over this tool's limit of %d: try another format, or list the packages with environment_history", res.FileName, len(res.Content), maxExport))
		}
		return message(out, res.FileName+" of "+res.RevisionId, string(res.Content))
	}),
}, {
	name: "environment_ship", title: "Copy an environment to another runner", toolset: "environments", permission: skerryv1.PermissionEnvironments, effect: destructive,
	description: "Copy an environment to another runner, which needs no internet access. The first call creates an environment there; later calls add revisions to it.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		environmentArgs
		Runner string `json:"runner_id" jsonschema:"Destination runner."`
		changeArgs
	}) (*result, error) {
		return a.start(ctx, c, func(key string, ms *uint32) (change, error) {
			return invoke(ctx, c.Environments.ShipEnvironment, &skerryv1.ShipEnvironmentRequest{EnvironmentId: a.ID, Runner: a.Runner, IdempotencyKey: key, WaitMs: ms})
		})
	}),
}, {
	name: "environment_delete", title: "Delete an environment", toolset: "environments", permission: skerryv1.PermissionEnvironments, effect: idempotent,
	description: "Delete one of your environments and all its revisions. Running commands that use it continue. Base environments cannot be deleted.",
	handler: typed(func(ctx context.Context, c Clients, a environmentArgs) (*result, error) {
		return forward(ctx, c.Environments.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: a.ID},
			func(*skerryv1.DeleteEnvironmentResponse) string { return "deleted: " + a.ID })
	}),
}}

// maxExport bounds what is shown of a lock file, as every mode of reading is.
const maxExport = 40 << 10

// environmentText is an environment on one line.
func environmentText(e *skerryv1.Environment) string {
	out := fmt.Sprintf("%s  %s  %s by %s  %s, revision %d  on %s", e.GetId(), pathText(e.GetName()), e.GetLanguage(), e.GetManager(), e.GetState(), e.GetHeadNumber(), e.GetRunner())
	if e.GetShared() {
		out += "  (base)"
	}
	return out
}

// revisionText is a revision on one line.
func revisionText(r *skerryv1.EnvironmentRevision, head bool) string {
	mark := " "
	if head {
		mark = "*"
	}
	out := fmt.Sprintf("%s %d  %s  %s  %s  %d packages", mark, r.GetNumber(), r.GetId(), r.GetState(), r.GetOperation(), r.GetPackageCount())
	if len(r.GetPackagesAsked()) > 0 {
		out += "  " + pathText(clipText(strings.Join(r.GetPackagesAsked(), " "), 200))
	}
	return out
}

func outdatedText(e *skerryv1.Environment) string {
	ids := e.GetOutdatedInstances()
	if len(ids) == 0 {
		return ""
	}
	return "instances that still have another revision, also for run_code: " + firstOf(ids, len(ids)) +
		"\nto restart one with this revision, call instance_change with operation resume and latest_environment\n"
}
