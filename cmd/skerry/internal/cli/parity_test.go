package cli

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/spf13/cobra"

	"skerry.internal/internal/adapter/mcp"
)

// toolCommands says by which commands a person does what an agent does with a
// tool, and which of its parameters are words of these commands. All others are
// flags. "*" leaves the parameters unchecked.
var toolCommands = map[string]struct {
	commands, words []string
}{
	"run_shell":             {[]string{"sh"}, []string{"command", "scriptPath", "arguments"}},
	"run_command":           {[]string{"run"}, []string{"program", "args"}},
	"execution_status":      {[]string{"exec status", "exec list"}, []string{"execution_id"}},
	"execution_logs":        {[]string{"exec logs"}, []string{"execution_id"}},
	"execution_cancel":      {[]string{"exec cancel"}, []string{"execution_id"}},
	"list_files":            {[]string{"file ls"}, []string{"path"}},
	"read_file":             {[]string{"file cat"}, []string{"path"}},
	"write_file":            {[]string{"file put", "file append"}, []string{"path", "content"}},
	"edit_file":             {[]string{"file edit"}, []string{"path"}},
	"grep_files":            {[]string{"file grep"}, []string{"pattern", "path"}},
	"glob_files":            {[]string{"file glob"}, []string{"pattern", "path"}},
	"get_file_provenance":   {[]string{"file provenance"}, []string{"path"}},
	"read_tool_output":      {[]string{"output read"}, []string{"ref"}},
	"workspace_transfer":    {[]string{"transfer workspaces", "transfer start", "transfer list", "transfer status", "transfer cancel"}, []string{"operation", "source", "target", "mappings", "transfer_id"}},
	"timer_create":          {[]string{"timer create"}, []string{"message"}},
	"timer_list":            {[]string{"timer list"}, nil},
	"timer_cancel":          {[]string{"timer cancel"}, []string{"timer_id"}},
	"environment_list":      {[]string{"env list"}, nil},
	"environment_create":    {[]string{"env create"}, []string{"packages"}},
	"environment_install":   {[]string{"env install"}, []string{"environmentId", "packages"}},
	"environment_uninstall": {[]string{"env uninstall"}, []string{"environmentId", "packages"}},
	"environment_history":   {[]string{"env history", "env show"}, []string{"environmentId", "revision_id"}},
	"environment_rollback":  {[]string{"env rollback"}, []string{"environmentId", "revision_id"}},
	"environment_export":    {[]string{"env export"}, []string{"environmentId"}},
	"environment_ship":      {[]string{"env ship"}, []string{"environmentId"}},
	"environment_delete":    {[]string{"env delete"}, []string{"environmentId"}},
	"run_npu_job":           {[]string{"npu workloads", "npu submit", "npu status", "npu logs", "npu result", "npu cancel"}, []string{"operation", "workload_id", "job_id"}},
	"declare_artifact":      {[]string{"artifact declare"}, []string{"*"}},
	"list_artifacts":        {[]string{"artifact list"}, []string{"*"}},
	"read_artifact":         {[]string{"artifact read"}, []string{"*"}},
	"get_recipe":            {[]string{"artifact recipe"}, []string{"artifact_id", "name", "first_step"}}, // the command prints all steps
	"change_recipe":         {[]string{"artifact recipe"}, []string{"operation", "artifact_id", "name"}},
	"rerun_artifact":        {[]string{"artifact rerun"}, []string{"artifact_id", "name"}},
	"copy_artifact":         {[]string{"artifact copy"}, []string{"*"}},
}

// flagNames are the flags of parameters whose names differ.
var flagNames = map[string][]string{
	"cursor": {"page", "cursor"}, "runner_id": {"runner", "to"}, "environment_id": {"env"}, "execution_id": {"execution"}, "revision_id": {"revision"}, "idempotency_key": {"idempotency-key", "key"},
	"baseEnvironmentId": {"base"}, "channels": {"channel"}, "config_path": {"config"}, "old_string": {"old"}, "new_string": {"new"}, "replace_all": {"all", "replace-all"},
	"after_ms": {"after"}, "timeout_s": {"timeout"}, "wait_ms": {"wait", "background"}, "source_snapshot": {"snapshot"}, "conflict": {"overwrite"},
	"rerun_id": {"id"}, "volumes": {"volume"}, "contextChars": {"context"}, "maxMatches": {"matches"},
}

var humps = regexp.MustCompile(`_|([A-Z])`)

// Whatever an agent can do by its tools, a person can do with this program.
func TestEveryToolHasACommand(t *testing.T) {
	near, far := sdk.NewInMemoryTransports()
	server, err := mcp.NewServer(mcp.Clients{}, mcp.Config{}).Connect(t.Context(), far, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Wait() }()
	client, err := sdk.NewClient(&sdk.Implementation{Name: "test", Version: "1"}, nil).Connect(t.Context(), near, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	listed, err := client.ListTools(t.Context(), nil)
	if err != nil || len(listed.Tools) < 20 {
		t.Fatalf("%v, %v", listed, err)
	}
	manual, err := os.ReadFile("../../../../docs/guides/command-line.md")
	if err != nil {
		t.Fatal(err)
	}
	root := (&app{}).command()
	for _, tool := range listed.Tools {
		by, ok := toolCommands[tool.Name]
		if !ok {
			continue // its command is "skerry mcp call"
		}
		if !strings.Contains(string(manual), "`"+tool.Name+"`") {
			t.Errorf("%s: docs/guides/command-line.md does not tell which command does the same", tool.Name)
		}
		var commands []*cobra.Command
		for _, name := range by.commands {
			c, rest, err := root.Find(strings.Fields(name))
			if err != nil || len(rest) > 0 {
				t.Errorf("%s: there is no command %q", tool.Name, name)
				continue
			}
			commands = append(commands, c)
		}
		schema, _ := tool.InputSchema.(map[string]any)
		parameters, _ := schema["properties"].(map[string]any)
		for name := range parameters {
			if !slices.Contains(by.words, name) && !slices.Contains(by.words, "*") && !slices.ContainsFunc(commands, func(c *cobra.Command) bool { return hasFlag(c, name) }) {
				t.Errorf("%s: no flag of %q is its parameter %s", tool.Name, by.commands, name)
			}
		}
	}
}

func hasFlag(c *cobra.Command, parameter string) bool {
	names, ok := flagNames[parameter]
	if !ok {
		names = []string{strings.ToLower(humps.ReplaceAllString(parameter, "-$1"))}
	}
	return slices.ContainsFunc(names, func(name string) bool { return c.Flag(name) != nil })
}
