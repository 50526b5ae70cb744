package mcp

import (
	"cmp"
	"context"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

var scienceDiscovery = profile{shared: "read_file run_shell execution_* read_tool_output get_file_provenance declare_artifact list_artifacts read_artifact workspace_transfer timer_* " +
	"environment_list environment_create environment_delete environment_install environment_uninstall environment_history run_npu_job task update_plan query_graph web_search web_fetch " +
	"mcp__* tool_search tool_call artifact_download paper_extract_pdf read_skill* create_skill *_evolve_run",
	adapters: []tool{adapter("list_files", "List up to 500 files of the workspace, at any depth.", typed(listWorkspace))}}

func listWorkspace(ctx context.Context, c Clients, _ struct{}) (*result, error) {
	files, more, err := listAll(ctx, c, &skerryv1.ListFilesRequest{Recursive: true}, 500, "file")
	if err != nil {
		return nil, err
	}
	listed := []object{}
	text := rows(files, func(f *skerryv1.FileInfo) string {
		listed = append(listed, object{"path": f.Path, "size": f.Size, "modifiedAt": stamp(f.Mtime)})
		return pathText(f.Path) + "\n"
	})
	if more {
		text += "[only the first 500 files are listed]"
	}
	return plain(object{"files": listed, "truncated": more}, cmp.Or(text, "no files"))
}
