package toolpolicy

import (
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Chain has the policies of a token and its ancestors. A call must pass all of them,
// so a child can only narrow what it inherits.
type Chain []*skerryv1.ToolPolicy

// OwnCommandHeader marks a command that a tool built itself. Only a tool's handler may set it.
const OwnCommandHeader = "Skerry-Own-Command"

// AnyCommandHeader tells a runner that the caller could read and write its sensitive
// files with a command. Only a coordinator sets it.
const AnyCommandHeader = "Skerry-Any-Command"

// InstancesHeader reports to a runner that the caller may start instances. Only hints use it.
const InstancesHeader = "Skerry-May-Start-Instances"

// ToolsOnly reports whether direct API calls could evade the chain.
func (c Chain) ToolsOnly() bool {
	return slices.ContainsFunc(c, func(p *skerryv1.ToolPolicy) bool {
		return len(p.Tools)+len(p.DeniedTools)+len(p.ApprovalTools)+len(p.Parameters) > 0
	})
}

// Allows reports whether a tool may be called. like names an equivalent tool, or is empty.
func (c Chain) Allows(tool, like string) bool {
	return !slices.ContainsFunc(c, func(p *skerryv1.ToolPolicy) bool {
		return len(p.Tools) > 0 && !names(p.Tools, tool) || names(p.DeniedTools, tool) || names(p.DeniedTools, like)
	})
}

// NeedsApproval reports whether a person must approve each call of a tool.
func (c Chain) NeedsApproval(tool, like string) bool {
	return slices.ContainsFunc(c, func(p *skerryv1.ToolPolicy) bool { return names(p.ApprovalTools, tool) || names(p.ApprovalTools, like) })
}

// Parameters returns the values that override the model's.
func (c Chain) Parameters(tool string) map[string]json.RawMessage {
	fixed := map[string]json.RawMessage{}
	for _, p := range c {
		for key, value := range p.Parameters {
			if name, ok := strings.CutPrefix(key, tool+"."); ok {
				fixed[name] = json.RawMessage(value)
			}
		}
	}
	return fixed
}

// LimitsCommands reports whether only listed commands may run.
func (c Chain) LimitsCommands() bool {
	return slices.ContainsFunc(c, func(p *skerryv1.ToolPolicy) bool { return len(p.AllowedCommands) > 0 })
}

// RunsAnyCommand reports whether nothing restricts run_shell.
func (c Chain) RunsAnyCommand() bool {
	const shell = "run_shell"
	return !c.LimitsCommands() && c.Allows(shell, "") && !c.NeedsApproval(shell, "") && len(c.Parameters(shell)) == 0
}

// CheckCommand refuses an argument vector that a policy does not list.
func (c Chain) CheckCommand(argv []string) error {
	for _, p := range c {
		if len(p.AllowedCommands) == 0 || slices.ContainsFunc(p.AllowedCommands, func(a *skerryv1.AllowedCommand) bool { return covers(a, argv) }) {
			continue
		}
		var listed []string
		for _, a := range p.AllowedCommands {
			listed = append(listed, fmt.Sprintf("%q with args %q", a.Argv[0], a.Argv[1:]))
		}
		return Denied(fmt.Sprintf("pass the program and its arguments apart, and use one of: %.2000s", strings.Join(listed, ", ")), "this command")
	}
	return nil
}

// Denied is the error for something that a policy does not allow.
func Denied(remedy, what string) *problem.Error {
	return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, remedy, "the token's policy does not allow %s", what)
}

func covers(a *skerryv1.AllowedCommand, argv []string) bool {
	patterns := a.Argv
	if !a.Glob {
		return slices.Equal(patterns, argv)
	}
	if last := len(patterns) - 1; patterns[last] == "**" {
		patterns, argv = patterns[:last], argv[:min(last, len(argv))]
	}
	return slices.EqualFunc(patterns, argv, func(pattern, arg string) bool {
		return strings.HasPrefix(pattern, "-") == strings.HasPrefix(arg, "-") && Match(pattern, arg)
	})
}

func names(patterns []string, tool string) bool {
	return tool != "" && slices.ContainsFunc(patterns, func(pattern string) bool { return Match(pattern, tool) })
}

var literal = strings.NewReplacer(`\`, `\\`, "[", `\[`, "/", "\x00")

// Match compares text with a pattern in which * is any text and ? any character.
func Match(pattern, text string) bool {
	ok, _ := path.Match(literal.Replace(pattern), strings.ReplaceAll(text, "/", "\x00")) // no other syntax is left
	return ok
}

var domain = regexp.MustCompile(`^(\*\.)?[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

// Validate checks a policy's size, commands and domains.
func Validate(p *skerryv1.ToolPolicy) error {
	if proto.Size(p) > 16<<10 {
		return problem.Limit("policy", "16 KiB", "use patterns instead of long lists")
	}
	for i, a := range p.AllowedCommands {
		if len(a.Argv) == 0 {
			return problem.Invalid(fmt.Sprintf("policy.allowedCommands[%d]", i), "name a program and its arguments", "is empty")
		}
	}
	for i, name := range p.AllowedDomains {
		if !domain.MatchString(name) {
			return problem.Invalid(fmt.Sprintf("policy.allowedDomains[%d]", i), "use example.org or *.example.org, without a scheme or port", "%.64q is not a domain", name)
		}
	}
	return nil
}
