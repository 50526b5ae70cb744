package mcp

import "context"

var agentScopeTools = []tool{
	alias("sessions_spawn", "agent_spawn"), alias("sessions_send", "agent_send"), alias("sessions_list", "agent_list"),
	narrowed("list_files", "List the entries of one directory.", "path"),
	withRemedy("set if_exists", "change the file with edit_file, or choose another path",
		narrowed("write_file", "Create a file and its parent directories. Fails if the file exists.", "path", "content")),
	narrowed("edit_file", "", "path", "old_string", "new_string", "replace_all"),
	narrowed("grep_files", "Search files for literal text.", "pattern", "path", "glob", "limit"),
	narrowed("glob_files", "Find files by path pattern.", "pattern", "path", "limit"),
	adapter("read_file", "Read a text file, up to 1 MiB.", typed(func(ctx context.Context, c Clients, a struct {
		Path   string `json:"path" jsonschema:"File path, relative to the workspace."`
		Offset uint64 `json:"offset,omitempty" jsonschema:"First line, counted from 0."`
		Limit  uint64 `json:"limit,omitempty" jsonschema:"Number of lines. 0, the default, reads all."`
	}) (*result, error) {
		file, err := readLines(ctx, c, a.Path, a.Offset+1, a.Limit)
		if err != nil {
			return nil, err
		} else if file.Binary {
			return message(file, readText(ctx, file))
		}
		return plain(object{"content": file.Text}, file.Text)
	})),
}
