package toolkit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/telemetry/mask"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Call says who calls a tool.
type Call struct {
	Agent, Parent, Project, Workspace, Runner string
	// Credential acts as the caller and evades its tool list. Never show it to an agent.
	Credential string
	// Domains has one list for each of the token's policies that restricts them.
	Domains [][]string

	request *skerryv1.CallWorkerRequest
}

// Fingerprint is equal for calls of the same tool with the same arguments and policies.
func (c Call) Fingerprint() string {
	data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(&skerryv1.CallWorkerRequest{ // its strings were decoded from this form
		Tool:      strings.TrimPrefix(c.request.GetTool(), toolspec.ProgressPrefix),
		Arguments: toolspec.Canonical(c.request.GetArguments()),
		Caller:    &skerryv1.ToolCaller{Policies: c.request.GetCaller().GetPolicies()}})
	return fmt.Sprintf("%x", sha256.Sum256(data))
}

// AllowsDomain reports whether the token's policies allow a host name.
func (c Call) AllowsDomain(host string) bool {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	matches := func(pattern string) bool {
		suffix, wild := strings.CutPrefix(strings.ToLower(pattern), "*")
		return host == suffix || wild && strings.HasSuffix(host, suffix)
	}
	return !slices.ContainsFunc(c.Domains, func(list []string) bool { return !slices.ContainsFunc(list, matches) })
}

// Result is what a tool returns. Value must encode as a JSON object, which is also the
// text unless Text is set.
type Result struct {
	Value any
	Text  []string
}

func (r Result) encode() ([]byte, error) {
	if r.Value == nil {
		r.Value = struct{}{}
	}
	var value bytes.Buffer
	e := json.NewEncoder(&value)
	e.SetEscapeHTML(false)
	err := e.Encode(r.Value)
	return value.Bytes(), err
}

// Missing is the error for an argument that names something that does not exist.
func Missing(field, remedy, format string, args ...any) error {
	err := problem.Missing(field, format, args...)
	err.Remedy = remedy
	return err
}

type handler func(context.Context, Call, []byte) (Result, error)

// Handle registers a tool. The coordinator has checked the tags of its arguments.
// An agent sees the text of any error.
func Handle[A any](w *Worker, tool string, run func(context.Context, Call, A) (Result, error)) {
	if w.tools == nil {
		w.tools = map[string]handler{}
	}
	w.tools[tool] = func(ctx context.Context, call Call, raw []byte) (Result, error) {
		var a A
		if err := json.Unmarshal(raw, &a); err != nil {
			return Result{}, err
		}
		return run(ctx, call, a)
	}
}

// Report makes status the source of a call's progress notifications, until stop is called.
func (w *Worker) Report(call Call, status func() string) (stop func()) {
	key := call.Fingerprint()
	w.statuses.Store(key, &status)
	return func() { w.statuses.CompareAndDelete(key, &status) }
}

func (w *Worker) progress(_ context.Context, call Call, _ []byte) (Result, error) {
	if status, ok := w.statuses.Load(call.Fingerprint()); ok {
		return Result{Text: []string{(*status.(*func() string))()}}, nil
	}
	return Result{Text: []string{""}}, nil
}

func (w *Worker) serveCall(ctx context.Context, req *connect.Request[skerryv1.CallWorkerRequest]) (*connect.Response[skerryv1.CallWorkerResponse], error) {
	run, c := w.tools[req.Msg.Tool], req.Msg.GetCaller()
	if strings.HasPrefix(req.Msg.Tool, toolspec.ProgressPrefix) {
		run = w.progress
	}
	if run == nil {
		return nil, problem.Connect(problem.New(connect.CodeFailedPrecondition, problem.ToolUnavailable, "ask the operator to upgrade the runner", "the runner lacks %s", req.Msg.Tool))
	}
	call := Call{Agent: c.GetAgent(), Parent: c.GetParent(), Project: c.GetProject(), Workspace: c.GetWorkspace(), Runner: c.GetRunner(), Credential: c.GetCredential(), request: req.Msg}
	for _, p := range c.GetPolicies() {
		if len(p.AllowedDomains) > 0 {
			call.Domains = append(call.Domains, p.AllowedDomains)
		}
	}
	res, err := run(ctx, call, req.Msg.Arguments)
	if bug, ok := errors.AsType[*connect.Error](err); ok && bug.Meta().Get(toolspec.PanicHeader) != "" {
		return nil, bug
	}
	if err != nil && problem.Of(err) == nil {
		err = problem.New(connect.CodeInternal, problem.Internal, "repeat the call; if it keeps failing, ask an admin", "%.500s", mask.Text(err.Error()))
	}
	if err != nil {
		return nil, problem.Connect(err)
	}
	for i, text := range res.Text {
		res.Text[i] = strings.ToValidUTF8(text, "\uFFFD")
	}
	value, err := res.encode()
	return connect.NewResponse(&skerryv1.CallWorkerResponse{Value: value, Text: res.Text}), err
}
