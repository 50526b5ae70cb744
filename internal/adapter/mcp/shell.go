package mcp

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/api/wspath"
	"skerry.internal/internal/format/skillpack"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	directoryEntries = 1000
	// processLines is how many lines a process's result has besides its output.
	processLines = 20
)

var shellTools = []tool{{
	name: "execute", title: "Run a command to its end", toolset: "shell", permission: skerryv1.PermissionShell, effect: destructive, like: "run_shell",
	description: "Run a command with ordinary bash, wait for it, and return its exit code and combined output.",
	handler: repeatable(typed(func(ctx context.Context, c Clients, a struct {
		Command string `json:"command" max:"19900" jsonschema:"Bash command."`
		Dir     string `json:"working_directory,omitempty" jsonschema:"Directory, relative to the workspace root (the default)."`
		Timeout uint32 `json:"timeout,omitempty" jsonschema:"Stop the command after this many seconds. Default: 30."`
	}) (*result, error) {
		dir, err := wspath.Clean("working_directory", a.Dir)
		if placeOf(ctx) != "" {
			dir = a.Dir
		} else if err = cmp.Or(err, wspath.CheckLiteral("working_directory", a.Dir)); err != nil {
			return nil, err
		}
		res, err := invoke(ctx, c.Starter.RunShell, &skerryv1.RunShellRequest{Command: "exec 2>&1; " + a.Command,
			Options: setKey(ctx, &skerryv1.RunOptions{Cwd: dir, TimeoutS: cmp.Or(a.Timeout, 30), ShellMode: skerryv1.ShellPlain})})
		if err != nil {
			return nil, err
		}
		e, err := c.finished(ctx, res.Execution)
		return processResult(ctx, e, err, true)
	})),
}, {
	name: "list_directory", title: "List a directory", toolset: "shell", permission: skerryv1.PermissionFiles, effect: readOnly, like: "list_files",
	description: "List up to 1000 entries, with names relative to path.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Path      string `json:"path" jsonschema:"Directory, relative to the workspace."`
		Recursive bool   `json:"recursive,omitempty" jsonschema:"Include the contents of subdirectories."`
		Glob      string `json:"glob,omitempty" jsonschema:"List only entries that match this pattern."`
	}) (*result, error) {
		files, more, err := listAll(ctx, c, &skerryv1.ListFilesRequest{Path: a.Path, Recursive: a.Recursive, Glob: a.Glob}, directoryEntries, "")
		if err != nil {
			return nil, err
		}
		dir, _ := wspath.Clean("path", a.Path) // the runner accepted it
		if rest, ok := skillpack.CutDir(a.Path); ok {
			dir = path.Join(skillpack.Dir, rest)
		}
		if f, ok := c.Files.(instanceFiles); ok {
			top, err := f.in.Stat(ctx, cmp.Or(a.Path, "."))
			if dir = strings.TrimSuffix(top.GetName(), "/"); err != nil {
				return nil, err
			}
		}
		entries := []object{}
		for _, f := range files {
			entries = append(entries, object{"name": strings.TrimPrefix(f.Path, dir+"/"), "type": strings.Replace(f.Type, "dir", "directory", 1), "sizeBytes": f.Size, "lastModified": stamp(f.Mtime)})
		}
		return plain(object{"entries": entries, "truncated": more})
	}),
}}

type object = map[string]any

// listAll follows a list's pages up to most entries, of one type if that is set.
func listAll(ctx context.Context, c Clients, req *skerryv1.ListFilesRequest, most int, kind string) (all []*skerryv1.FileInfo, more bool, _ error) {
	for {
		page, err := invoke(ctx, c.Files.ListFiles, req)
		if err != nil {
			return nil, false, err
		}
		all = append(all, slices.DeleteFunc(page.Files, func(f *skerryv1.FileInfo) bool { return kind != "" && f.Type != kind })...)
		if req.PageToken = page.NextPageToken; req.PageToken == "" || len(all) > most {
			return all[:min(len(all), most)], len(all) > most, nil
		}
	}
}

// processResult shows a finished execution as an exit code and output. A command that
// did not exit by itself has code -1 and the cause in stderr.
func processResult(ctx context.Context, e *skerryv1.Execution, err error, combined bool) (*result, error) {
	if err != nil {
		return nil, err
	}
	boundOutputs(ctx, e, outputText, outputLines-processLines)
	code, stdout, stderr := e.GetVerdict().GetExitCode(), e.GetStdout().GetText(), e.GetStderr().GetText()
	if e.GetVerdict().GetKind() != skerryv1.VerdictExited {
		code, stderr = -1, stderr+"\n"+stateText(e)
	}
	value, text := object{"exitCode": code, "stdout": stdout, "stderr": stderr, "durationMs": ran(e.Times).Milliseconds()}, []string(nil)
	hint := hintFor(ctx, e.GetVerdict())
	if n := e.GetVerdict().GetLeftoverProcesses(); n > 0 && hint == "" {
		hint = leftoverText(ctx, n)
	}
	if combined {
		value, text = object{"exitCode": code, "output": stdout + stderr}, []string{fmt.Sprintf("Exit code: %d\n%s%s", code, stdout, stderr)}
	}
	if hint != "" {
		if value["hint"] = hint; combined {
			text = append(text, "hint: "+hint)
		}
	}
	r, err := plain(value, text...)
	r.ref = outputRef(e)
	return r, err
}
