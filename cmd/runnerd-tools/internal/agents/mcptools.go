package agents

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/client"
	"skerry.internal/cmd/runnerd-tools/internal/model"
	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const keyParameter = "idempotency_key"

// mcpTools calls the coordinator's tools with a subagent's token, whose policy the coordinator enforces.
type mcpTools struct {
	api        *client.Client
	toolsets   string
	task       string // starts each idempotency key
	tools      []model.Tool
	keyed      map[string]bool
	repeatable map[string]bool
}

// openTools lists the token's tools. Unless they are restricted, the model gets the
// basic ones and finds the rest with tool_search, which keeps its prompt small.
func openTools(ctx context.Context, api *client.Client, task string, restricted bool) (*mcpTools, error) {
	m := &mcpTools{api: api, task: task, toolsets: "files,executions,memory,discovery", keyed: map[string]bool{}, repeatable: map[string]bool{}}
	if restricted {
		m.toolsets = "all"
	}
	return m, m.connected(ctx, func(s *sdk.ClientSession) error {
		list, err := s.ListTools(ctx, nil)
		if err != nil {
			return err
		}
		for _, t := range list.Tools {
			schema, _ := t.InputSchema.(map[string]any)
			properties, _ := schema["properties"].(map[string]any)
			m.keyed[t.Name] = properties[keyParameter] != nil
			m.repeatable[t.Name] = m.keyed[t.Name] || t.Annotations != nil && t.Annotations.ReadOnlyHint
			delete(properties, keyParameter)
			m.tools = append(m.tools, model.Tool{Name: t.Name, Description: t.Description, Schema: schema})
		}
		return nil
	})
}

// connected repeats use with a new session until it succeeds or the token is refused.
func (m *mcpTools) connected(ctx context.Context, use func(*sdk.ClientSession) error) error {
	doer, endpoint, _ := m.api.Connection()
	return remote.RetryIf(ctx, func(err error) bool { return problem.Of(err) == nil }, func() error {
		transport := &sdk.StreamableClientTransport{Endpoint: endpoint + "/mcp?compact=1&toolsets=" + m.toolsets, HTTPClient: doer.(*http.Client), MaxRetries: -1, DisableStandaloneSSE: true}
		session, err := sdk.NewClient(&sdk.Implementation{Name: "skerry-subagent", Version: "1"}, nil).Connect(ctx, transport, nil)
		if err != nil {
			_, refusal := remote.Call(ctx, m.api.Tokens.GetOwnToken, &skerryv1.GetOwnTokenRequest{})
			return cmp.Or(refusal, err)
		}
		defer func() { _ = session.Close() }()
		return use(session)
	})
}

func (m *mcpTools) offered() []model.Tool { return m.tools }

func (m *mcpTools) call(ctx context.Context, use entry) (output string, err error) {
	var arguments map[string]json.RawMessage
	if err := json.Unmarshal(use.Input, &arguments); err != nil {
		return "", err
	}
	if m.keyed[use.Name] {
		arguments[keyParameter] = fmt.Appendf(nil, `"%s.%s"`, m.task, use.ID)
	}
	err = m.connected(ctx, func(s *sdk.ClientSession) error {
		res, err := s.CallTool(ctx, &sdk.CallToolParams{Meta: sdk.Meta{toolspec.KeyPrefixMeta: m.task}, Name: use.Name, Arguments: arguments})
		refusal, _ := errors.AsType[*jsonrpc.Error](err)
		switch {
		case err == nil:
			output = textOf(res)
			if reason, _, _ := strings.Cut(output, ":"); res.IsError && m.repeatable[use.Name] && slices.Contains(outageReasons, reason) {
				return errors.New(output)
			}
		case refusal != nil && refusal.Code == jsonrpc.CodeInvalidParams:
			output = "error: " + refusal.Message
		case m.repeatable[use.Name] || ctx.Err() != nil:
			return err
		default:
			output = unknownOutcome
		}
		return nil
	})
	return output, err
}

var outageReasons = []string{problem.RunnerUnreachable, problem.ShuttingDown, problem.NotLeader, problem.OutcomeUnknown}

func textOf(res *sdk.CallToolResult) string {
	var blocks []string
	for _, content := range res.Content {
		if text, ok := content.(*sdk.TextContent); ok {
			blocks = append(blocks, text.Text)
		} else {
			blocks = append(blocks, "[a subagent cannot see images or audio]")
		}
	}
	return strings.Join(blocks, "\n")
}
