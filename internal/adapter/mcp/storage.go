package mcp

import (
	"cmp"
	"context"
	"fmt"

	"skerry.internal/internal/api/outcome"
	"skerry.internal/internal/format/units"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// storageTools work while the runner refuses commands for lack of space.
var storageTools = []tool{{
	name: "workspace_storage", title: "Show disk use", toolset: "storage", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Show the disk space that your files, old snapshots, environments, logs, tool workers, instances and images use on your runner.",
	handler: typed(func(ctx context.Context, c Clients, _ struct{}) (*result, error) {
		client := skerryv1connect.NewStorageServiceClient(c.API.Connection())
		return forward(ctx, client.GetStorage, &skerryv1.GetStorageRequest{}, func(r *skerryv1.GetStorageResponse) string {
			return storageText(r.GetAgent(), r.GetRunner())
		})
	}),
}, {
	name: "workspace_prune", title: "Free disk space", toolset: "storage", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Remove old snapshots, logs or tool workers' files for good. Your current files stay. Set at least one parameter. " +
		"An undeclared result needs its snapshots for a recipe: list those with dry_run first.",
	handler: typed(pruneWorkspace),
}, {
	name: "delete_file", title: "Delete a file", toolset: "storage", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Delete a file or directory from the workspace. Unlike rm, it also works after a commit has failed on a full disk.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Path      string `json:"path" jsonschema:"Path in the workspace."`
		Recursive bool   `json:"recursive,omitempty" jsonschema:"Delete a directory with everything in it."`
	}) (*result, error) {
		if placeOf(ctx) != "" {
			return removeInInstance(ctx, c, a.Path, a.Recursive)
		}
		client := skerryv1connect.NewFileServiceClient(c.API.Connection())
		return forward(ctx, client.DeleteFile, &skerryv1.DeleteFileRequest{Path: a.Path, Recursive: a.Recursive}, func(*skerryv1.DeleteFileResponse) string {
			return "deleted " + pathText(a.Path)
		})
	}),
}, {
	name: "image_delete", title: "Delete images", toolset: "storage", permission: skerryv1.PermissionShell, effect: destructive,
	description: "Delete one of your images, or all without a name. An image takes space until the instances that use it are deleted too.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Image   string `json:"image,omitempty" jsonschema:"Name or ID of the image."`
		Unnamed bool   `json:"unnamed,omitempty" jsonschema:"Instead, delete all unused images without a name, such as those of forks."`
	}) (*result, error) {
		client := skerryv1connect.NewImageServiceClient(c.API.Connection())
		return forward(ctx, client.DeleteImage, &skerryv1.DeleteImageRequest{Image: a.Image, Unnamed: a.Unnamed}, func(*skerryv1.DeleteImageResponse) string {
			return "deleted " + cmp.Or(a.Image, "the unused images without a name")
		})
	}),
}}

func pruneWorkspace(ctx context.Context, c Clients, a struct {
	Keep    *uint32 `json:"keep_snapshots,omitempty" min:"1" jsonschema:"Keep only this many of the latest snapshots."`
	Logs    bool    `json:"logs,omitempty" jsonschema:"Remove the logs of finished executions, and saved tool outputs."`
	Workers bool    `json:"worker_files,omitempty" jsonschema:"Stop your tool workers and remove their caches and task state."`
	DryRun  bool    `json:"dry_run,omitempty" jsonschema:"Remove nothing; list the undeclared results that would lose their recipes."`
}) (*result, error) {
	client := skerryv1connect.NewStorageServiceClient(c.API.Connection())
	req := &skerryv1.PruneStorageRequest{KeepSnapshots: a.Keep, Logs: a.Logs, WorkerFiles: a.Workers}
	keep := req.GetKeepSnapshots()
	preview := &skerryv1.GetStorageRequest{PreviewKeepSnapshots: keep}
	if a.DryRun {
		return forward(ctx, client.GetStorage, preview, func(r *skerryv1.GetStorageResponse) string {
			return "nothing was removed; " + pathText(cmp.Or(outcome.PruneWarning(keep, r), "no undeclared result would lose its recipe"))
		})
	}
	var before *skerryv1.GetStorageResponse
	if keep > 0 {
		before, _ = invoke(ctx, client.GetStorage, preview) // a failed check must not keep a disk full
	}
	return forward(ctx, client.PruneStorage, req, func(r *skerryv1.PruneStorageResponse) string {
		text := fmt.Sprintf("freed %s; snapshots removed: %d\n%s", units.FormatSize(r.GetFreedBytes()), r.GetRemovedSnapshots(), storageText(r.GetAgent(), r.GetRunner()))
		if warning := outcome.PruneWarning(keep, before); warning != "" {
			text += "\nwarning: " + pathText(warning)
		}
		return text
	})
}

func storageText(u *skerryv1.AgentStorage, disk *skerryv1.RunnerStorage) string {
	size := units.FormatSize
	text := fmt.Sprintf("you use %s: files %s, latest snapshot %s, older snapshots %s, environments %s, logs %s, workers %s, branches %s, instances %s, images %s\nrunner %s has %s free",
		size(u.GetTotalBytes()), size(u.GetFileBytes()), size(u.GetSnapshotBytes()), size(u.GetHistoryBytes()), size(u.GetEnvironmentBytes()),
		size(u.GetLogBytes()), size(u.GetWorkerBytes()), size(u.GetBranchBytes()),
		size(u.GetInstanceBytes()), size(u.GetImageBytes()), disk.GetRunner(), size(disk.GetFreeBytes()))
	if u.Refusal = inToolTerms(u.GetRefusal()); u.GetRefusal() != "" {
		text += "\nnew work is refused: " + u.GetRefusal()
	}
	return text
}
