package mcp

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"skerry.internal/internal/format/skillpack"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var scienceDiscovery = profile{shared: "read_file read_media run_shell execution_* read_tool_output get_file_provenance declare_artifact list_artifacts read_artifact workspace_transfer timer_* read_inbox " +
	"environment_list environment_create environment_delete environment_install environment_uninstall environment_history run_npu_job task update_plan query_graph web_search web_fetch " +
	"mcp__* tool_search tool_call artifact_download paper_extract_pdf read_skill* create_skill *_evolve_run",
	adapters: []tool{adapter("list_files", "List up to 500 files of the workspace, at any depth, and those of the skill packages.", typed(listWorkspace)), transferWithAliases()}}

const (
	workspaceFiles = 500
	skillsRoot     = "$" + skillpack.DirVariable
)

func listWorkspace(ctx context.Context, c Clients, _ struct{}) (*result, error) {
	files, more, err := listAll(ctx, c, &skerryv1.ListFilesRequest{Recursive: true}, workspaceFiles, "file")
	if err != nil {
		return nil, err
	}
	listed, text := fileRows(files, more)
	value := object{"files": listed, "truncated": more}
	text = cmp.Or(text, "no files\n")
	skills, more, err := listAll(ctx, c, &skerryv1.ListFilesRequest{Path: skillpack.Dir, Recursive: true}, workspaceFiles, "file")
	switch {
	case len(skills) > 0:
		for _, f := range skills {
			f.Path = skillsRoot + strings.TrimPrefix(f.Path, skillpack.Dir)
		}
		listed, rows := fileRows(skills, more)
		value["skillFiles"], value["skillFilesTruncated"] = listed, more
		text += "\nSkill packages, which are read-only:\n" + rows
	case err != nil && !slices.Contains([]string{problem.NotFound, problem.PathOutside}, problem.Of(err).GetReason()): // no skills, or a runner without them
		text += "\nThe skill packages could not be listed: " + describe(err, nil).Message
	}
	return plain(value, text)
}

func fileRows(files []*skerryv1.FileInfo, more bool) (listed []object, text string) {
	listed = []object{}
	text = rows(files, func(f *skerryv1.FileInfo) string {
		listed = append(listed, object{"path": f.Path, "size": f.Size, "modifiedAt": stamp(f.Mtime)})
		return pathText(f.Path) + "\n"
	})
	if more {
		text += "[only the first 500 files are listed]\n"
	}
	return listed, text
}

// transferWithAliases also accepts ScienceDiscovery's parameter names, which its prompts and skills use.
func transferWithAliases() tool {
	h := typed(func(ctx context.Context, c Clients, a struct {
		transferArgs
		SourceID string `json:"source_workspace_id,omitempty"`
		TargetID string `json:"target_workspace_id,omitempty"`
		Files    []struct {
			Source *string `json:"source_path"`
			Target *string `json:"target_path"`
		} `json:"files,omitempty" max:"50"`
	}) (*result, error) {
		if a.Source, a.Target = cmp.Or(a.Source, a.SourceID), cmp.Or(a.Target, a.TargetID); len(a.Mappings) == 0 {
			for _, f := range a.Files {
				a.Mappings = append(a.Mappings, mapping(f))
			}
		}
		return workspaceTransfer(ctx, c, a.transferArgs)
	})
	h.schema = transferTools[0].handler.schema
	return adapter("workspace_transfer", "", h)
}
