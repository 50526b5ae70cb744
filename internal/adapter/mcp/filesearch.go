package mcp

import (
	"context"
	"fmt"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

var searchTools = []tool{{
	name: "grep_files", title: "Search in files", toolset: "files", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Search the workspace's last committed snapshot (or live files) for literal text or a regular expression. Returns the path, line number and text of each matching line, " +
		"and a cursor if there may be more. Skips binary files. Lines over 500 bytes are cut around the match.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Pattern       string `json:"pattern" jsonschema:"Text to find within a line, at most 1000 bytes."`
		Regex         bool   `json:"regex,omitempty" jsonschema:"Treat pattern as an RE2 regular expression. Default: false."`
		Path          string `json:"path,omitempty" jsonschema:"Directory or file, relative to the workspace root (the default)."`
		Glob          string `json:"glob,omitempty" jsonschema:"Search only files that match this pattern, relative to path, such as *.{py,csv}, src/**/*.go or !*.log."`
		CaseSensitive bool   `json:"case_sensitive,omitempty" jsonschema:"Match case. Default: false."`
		Limit         uint32 `json:"limit,omitempty" min:"1" max:"1000" jsonschema:"Maximum number of lines. Default: 100."`
		Cursor        string `json:"cursor,omitempty" jsonschema:"Cursor from the previous page. Keep the other parameters unchanged."`
		SkipIgnored   *bool  `json:"skip_ignored,omitempty" jsonschema:"Leave out files that .gitignore excludes. Default: false, which puts them last."`
		encodingArgs
		liveArgs
		branchArgs
	}) (*result, error) {
		in, err := a.selector(ctx)
		if err != nil {
			return nil, err
		}
		req := &skerryv1.GrepFilesRequest{Workspace: in, Encoding: a.Encoding, Pattern: a.Pattern, Regex: a.Regex, Path: a.Path, Glob: a.Glob, CaseSensitive: a.CaseSensitive, Limit: a.Limit, PageToken: a.Cursor, Live: a.Live, SkipIgnored: a.SkipIgnored}
		page, err := fitPage(ctx, c.Files.GrepFiles, req, &req.Limit, matchText, maxJSON, func(r *skerryv1.GrepFilesResponse) []*skerryv1.GrepMatch {
			if a.Cursor == "" {
				req.Snapshot = r.Snapshot
			}
			return r.Matches
		})
		if err != nil {
			return nil, err
		}
		head := fmt.Sprintf("%d lines match; searched %d files", len(page.Matches), page.SearchedFiles)
		if len(page.Matches) == 0 {
			head += literalHint(a.Pattern, a.Regex) + globHint(a.Glob)
		}
		if page.BinaryFiles > 0 {
			head += fmt.Sprintf(", skipped %d binary files", page.BinaryFiles)
		}
		return message(page, staleText(ctx, page.RunningExecutions)+head+"\n"+rows(page.Matches, matchText)+nextPage(ctx, page.NextPageToken))
	}),
}, {
	name: "glob_files", title: "Find files by name", toolset: "files", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Find files by path pattern in the workspace's last committed snapshot (or live files), newest first.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Pattern     string `json:"pattern" jsonschema:"Glob pattern, such as *.csv (at any depth), src/*.go or results/**/*.json."`
		Path        string `json:"path,omitempty" jsonschema:"Directory to search. Default: the workspace root."`
		Limit       uint32 `json:"limit,omitempty" min:"1" max:"1000" jsonschema:"Maximum number of files. Default: 200."`
		SkipIgnored *bool  `json:"skip_ignored,omitempty" jsonschema:"Leave out files that .gitignore excludes. Default: false, which puts them last."`
		liveArgs
		branchArgs
	}) (*result, error) {
		in, err := a.selector(ctx)
		if err != nil {
			return nil, err
		}
		page, err := invoke(ctx, c.Files.GlobFiles, &skerryv1.GlobFilesRequest{Workspace: in, Pattern: a.Pattern, Path: a.Path, Limit: a.Limit, Live: a.Live, SkipIgnored: a.SkipIgnored})
		if err != nil {
			return nil, err
		}
		n, err := fitting(page.Files, fileText, maxText, maxListJSON)
		if err != nil {
			return nil, err
		}
		page.Files = page.Files[:n]
		head := fmt.Sprintf("%d files match", page.Total)
		if page.Total == 0 {
			head += globHint(a.Pattern)
		}
		if uint64(n) < page.Total {
			head += fmt.Sprintf(", these are the newest %d; narrow the pattern or path to see others", n)
		}
		return message(page, staleText(ctx, page.RunningExecutions)+head+"\n"+rows(page.Files, fileText))
	}),
}}

func matchText(m *skerryv1.GrepMatch) string {
	cut := ""
	if m.OmittedBytes > 0 {
		cut = fmt.Sprintf(" [... %d bytes of the line omitted]", m.OmittedBytes)
	}
	return fmt.Sprintf("%s:%d:%s%s\n", pathText(m.Path), m.Line, strings.TrimSuffix(m.Text, "\r"), cut)
}

// literalHint explains why text that resembles a regular expression found nothing.
func literalHint(pattern string, regex bool) string {
	if regex || !strings.ContainsAny(pattern, `|*^$\`) {
		return ""
	}
	return "; the search was for literal text, not a regex"
}

// globHint explains why a pattern in another syntax found nothing.
func globHint(glob string) string {
	if !strings.ContainsAny(glob, `,|\`) || strings.Contains(glob, "{") {
		return ""
	}
	return "; in a glob, write alternatives as *.{py,csv} and separate directories with /"
}
