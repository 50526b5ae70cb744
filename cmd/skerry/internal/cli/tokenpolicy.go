package cli

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/mattn/go-shellwords"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/internal/api/toolpolicy"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/wire"
)

// policyFlags adds the flags of a token's tool policy.
func policyFlags(c *cobra.Command) *skerryv1.ToolPolicy {
	p := &skerryv1.ToolPolicy{Parameters: map[string]string{}}
	c.Flags().StringSliceVar(&p.Tools, "tool", nil, "MCP tool that the token may call, by name or pattern (repeatable; default: all)")
	c.Flags().StringSliceVar(&p.DeniedTools, "deny-tool", nil, "MCP tool that the token may not call (repeatable)")
	c.Flags().StringSliceVar(&p.ApprovalTools, "require-approval", nil, "MCP tool whose calls an admin must approve (repeatable)")
	c.Flags().StringSliceVar(&p.AllowedDomains, "allow-domain", nil, "host or *.suffix that the web tools may reach (repeatable)")
	c.Flags().Func("allow-command", "`command` that the token may run, quoted as in a shell; it can run no other code (repeatable)", allowCommand(p, false))
	c.Flags().Func("allow-command-glob", "like --allow-command, for a `pattern` with * and ? in arguments and a final ** (repeatable)", allowCommand(p, true))
	c.Flags().Func("set-parameter", "`TOOL.PARAMETER=VALUE` that overrides the model's; the value is JSON or text (repeatable; admin only)", func(text string) error {
		key, value, ok := strings.Cut(text, "=")
		if !ok {
			return errors.New("use TOOL.PARAMETER=VALUE")
		}
		if p.Parameters[key] = value; !json.Valid([]byte(value)) {
			quoted, _ := json.Marshal(value)
			p.Parameters[key] = string(quoted)
		}
		return nil
	})
	return p
}

func allowCommand(p *skerryv1.ToolPolicy, glob bool) func(string) error {
	return func(text string) error {
		parser := shellwords.NewParser()
		argv, err := parser.Parse(text)
		if err != nil || parser.Position >= 0 {
			return errors.New("give one program and its arguments, with balanced quotes and without shell operators")
		}
		p.AllowedCommands = append(p.AllowedCommands, &skerryv1.AllowedCommand{Argv: argv, Glob: glob})
		return nil
	}
}

// createToken fails if an older coordinator ignores the policy or the profile.
func createToken(c *client.Client) func(context.Context, *connect.Request[skerryv1.CreateTokenRequest]) (*connect.Response[skerryv1.CreateTokenResponse], error) {
	return func(ctx context.Context, req *connect.Request[skerryv1.CreateTokenRequest]) (*connect.Response[skerryv1.CreateTokenResponse], error) {
		if proto.Size(req.Msg.Policy) == 0 {
			req.Msg.Policy = nil
		}
		res, err := c.Tokens.CreateToken(ctx, req)
		if err == nil && req.Msg.Policy != nil && res.Msg.Token.GetPolicy() == nil {
			return nil, errors.New("the coordinator does not support tool policies; upgrade it")
		}
		if err == nil && req.Msg.Profile != "" && !hasProfile(res.Msg.Token.GetPolicy(), req.Msg.Profile) {
			return nil, errors.New("the coordinator does not support --profile; upgrade it")
		}
		return res, err
	}
}

// hasProfile reports whether a policy already has the tool rules that a profile adds.
func hasProfile(p *skerryv1.ToolPolicy, profile string) bool {
	want, err := toolpolicy.WithProfile(profile, p, nil)
	lacks := func(tool string) bool { return !slices.Contains(p.GetDeniedTools(), tool) }
	return err == nil && len(p.GetTools()) > 0 && slices.Equal(p.ApprovalTools, want.ApprovalTools) && !slices.ContainsFunc(want.DeniedTools, lacks)
}

func policyRows(policies []*skerryv1.ToolPolicy) (rows [][]string) {
	for _, p := range policies {
		text, _ := wire.MarshalJSON(p) // it was decoded from the wire
		rows = append(rows, []string{"POLICY", string(text)})
	}
	return rows
}
