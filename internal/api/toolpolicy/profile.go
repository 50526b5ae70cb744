package toolpolicy

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Relavium names the only token profile.
const Relavium = "relavium"

// CodeTools run code other than a token's allowed commands.
var CodeTools = strings.Fields("run_shell execute run_npu_job environment_create environment_install environment_uninstall environment_ship create_evolve_run")

// relaviumTools are Relavium's built-in tools, and those that return long results and decisions on approvals.
var relaviumTools = strings.Fields("read_file write_file list_directory run_command http_request web_search git_status git_commit " +
	"read_clipboard notify mcp_call invoke_agent read_media read_tool_output read_inbox")

// WithProfile returns p with the closed defaults of a profile. inherited has the policies of the new token's ancestors.
func WithProfile(name string, p *skerryv1.ToolPolicy, inherited Chain) (*skerryv1.ToolPolicy, error) {
	if name != Relavium {
		return nil, problem.Invalid("profile", "use "+Relavium+", or omit it", "%.64q is not a token profile", name)
	}
	p = proto.CloneOf(cmp.Or(p, &skerryv1.ToolPolicy{}))
	if len(p.Tools) == 0 {
		p.Tools = slices.Clone(relaviumTools)
	}
	if len(p.AllowedCommands) == 0 {
		p.DeniedTools = slices.Concat(p.DeniedTools, []string{"run_command"}, CodeTools)
	} else if len(inherited.Parameters("run_command")) == 0 { // a child's values would override its ancestors'
		fixCommandDefaults(p)
	}
	if len(p.AllowedDomains) == 0 {
		p.DeniedTools = append(p.DeniedTools, "http_request", "web_fetch")
	}
	if !slices.Contains(p.ApprovalTools, "git_commit") {
		p.ApprovalTools = append(p.ApprovalTools, "git_commit")
	}
	return p, nil
}

// fixCommandDefaults takes the directory and the timeout from the model. The timeout has
// one name in Relavium's run_command and another in the default one, which subagents use.
func fixCommandDefaults(p *skerryv1.ToolPolicy) {
	const cwd, millis, seconds = "run_command.cwd", "run_command.timeoutMs", "run_command.timeout_s"
	if p.Parameters == nil {
		p.Parameters = map[string]string{}
	}
	ms := uint64(30_000)
	if given, err := strconv.ParseUint(p.Parameters[millis], 10, 32); err == nil {
		ms = given
	} else if given, err := strconv.ParseUint(p.Parameters[seconds], 10, 32); err == nil {
		ms = given * 1000
	}
	for key, value := range map[string]string{cwd: `""`, millis: strconv.FormatUint(ms, 10), seconds: strconv.FormatUint((ms+999)/1000, 10)} {
		p.Parameters[key] = cmp.Or(p.Parameters[key], value)
	}
}
