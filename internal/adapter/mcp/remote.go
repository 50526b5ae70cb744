package mcp

import (
	"bufio"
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
	p, _ := ctx.Value(progressKey{}).(*progress)
	if p != nil {
		req.Header.Add("Accept", "text/event-stream")
	}
	res, err := doer.Do(req)
	if err != nil && ctx.Err() != nil {
		return nil, errRequestCancelled
	} else if err != nil {
		return nil, connect.NewError(connect.CodeUnavailable, err)
	}
	defer func() { _ = res.Body.Close() }()
	if p != nil && strings.HasPrefix(res.Header.Get("Content-Type"), "text/event-stream") {
		return p.relay(ctx, res.Body)
	}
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

// relay passes on the coordinator's progress notifications, and returns the response that follows them.
func (p *progress) relay(ctx context.Context, events io.Reader) ([]byte, error) {
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return nil, connect.NewError(connect.CodeUnavailable, err)
		}
		var message struct {
			Method string
			Params sdk.ProgressNotificationParams
		}
		switch data, ok := bytes.CutPrefix(line, []byte("data:")); {
		case !ok || json.Unmarshal(data, &message) != nil:
		case message.Method == "":
			return data, nil
		case message.Method == "notifications/progress":
			p.tell(ctx, message.Params.Message, uint32(message.Params.Total*1000))
		}
	}
}

// forwarded runs a tool on the coordinator.
func (c catalog) forwarded(t tool) sdk.ToolHandler {
	return func(ctx context.Context, req *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
		reporting, err := withProgress(ctx, req, c.redact)
		if err != nil {
			return failure(ctx, t, err, c.redact), nil
		}
		params := &sdk.CallToolParamsRaw{Name: t.name, Arguments: req.Params.Arguments}
		if req.Params.GetProgressToken() != nil {
			params.SetProgressToken("relayed")
		}
		res, err := remote[sdk.CallToolResult](reporting, c, "tools/call", params)
		if err != nil {
			return failure(ctx, t, err, c.redact), nil
		}
		if c.Desktop && !res.IsError {
			res = c.onDesktop(ctx, t, req.Params.Arguments, res)
		}
		return res, nil
	}
}
