package mcp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// remote sends one request to the coordinator's /mcp, which needs no session.
func remote[R any](ctx context.Context, c catalog, method string, params any) (*R, error) {
	var reply struct {
		Result R
		Error  *jsonrpc.Error
	}
	body, err := c.post(ctx, map[string]any{"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
	if err == nil {
		err = json.Unmarshal(body, &reply)
	}
	if reply.Error != nil {
		err = reply.Error
	}
	return &reply.Result, err
}

func (c catalog) post(ctx context.Context, message any) ([]byte, error) {
	if c.clients.API == nil {
		return nil, errors.New("this server has no connection to a coordinator")
	}
	body, err := json.Marshal(message)
	if err != nil {
		return nil, err
	}
	doer, base, _ := c.clients.API.Connection()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(base, "/")+"/mcp?"+c.query(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json"}}
	res, err := doer.Do(req)
	if err != nil {
		return nil, connect.NewError(connect.CodeUnavailable, err)
	}
	defer func() { _ = res.Body.Close() }()
	if body, err = io.ReadAll(res.Body); err != nil || res.StatusCode == http.StatusOK {
		return body, err
	}
	refusal := struct {
		Code    connect.Code
		Message string
	}{connect.CodeUnknown, string(body)}
	_ = json.Unmarshal(body, &refusal) // otherwise it is plain text
	return nil, connect.NewError(refusal.Code, errors.New(refusal.Message))
}

// forwarded runs a tool on the coordinator.
func (c catalog) forwarded(t tool) sdk.ToolHandler {
	return func(ctx context.Context, req *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
		res, err := remote[sdk.CallToolResult](ctx, c, "tools/call", &sdk.CallToolParamsRaw{Name: t.name, Arguments: req.Params.Arguments})
		if err != nil {
			return failure(ctx, t, err, c.redact), nil
		}
		if c.Desktop && !res.IsError {
			res = c.onDesktop(ctx, t, req.Params.Arguments, res)
		}
		return res, nil
	}
}
