package devtest

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/streambody"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func (c *Client) Prints(t *testing.T, o *skerryv1.RunOptions, command, want string) *skerryv1.Execution {
	t.Helper()
	e := c.Wait(t, c.Start(t, command, o).Id)
	if WantState(t, e, "completed", "exited"); e.Stdout.GetText() != want {
		t.Errorf("%s: got %q, want %q", command, e.Stdout.GetText(), want)
	}
	return e
}

func (c *Client) WantOptionError(t *testing.T, o *skerryv1.RunOptions, field, text string) {
	t.Helper()
	_, err := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: o}))
	if err == nil || problem.Of(err).GetField() != field || !strings.Contains(err.Error(), text) {
		t.Errorf("%v: got %v, want %s: %s", o, err, field, text)
	}
}

type Bearer string

func (b Bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+string(b))
	return http.DefaultTransport.RoundTrip(streambody.Guard(r))
}

// Client calls as the owner of a token.
type Client struct {
	Executions rpc.ExecutionServiceClient
	Files      rpc.FileServiceClient
	Workspaces rpc.WorkspaceServiceClient
	Tokens     rpc.TokenServiceClient
	Runners    rpc.RunnerServiceClient
	NPU        rpc.NPUServiceClient
}

func (d *Dev) Client(token string) *Client {
	h := &http.Client{Transport: Bearer(token)}
	return &Client{Executions: rpc.NewExecutionServiceClient(h, d.Ready.Endpoint), Files: rpc.NewFileServiceClient(h, d.Ready.Endpoint),
		Workspaces: rpc.NewWorkspaceServiceClient(h, d.Ready.Endpoint), Tokens: rpc.NewTokenServiceClient(h, d.Ready.Endpoint),
		Runners: rpc.NewRunnerServiceClient(h, d.Ready.Endpoint), NPU: rpc.NewNPUServiceClient(h, d.Ready.Endpoint)}
}

func (d *Dev) Admin() *Client { return d.Client(d.Ready.Token) }

// Agent makes a new agent and calls as it.
func (d *Dev) Agent(name string) (*Client, string) {
	d.T.Helper()
	res, err := d.Admin().Tokens.CreateToken(context.Background(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: name + d.Suffix}))
	if err != nil {
		d.T.Fatal(err)
	}
	return d.Client(res.Msg.Secret), res.Msg.Secret
}

func Millis(d time.Duration) *uint32 { v := uint32(d.Milliseconds()); return &v }

// Sh runs a command and waits for its end.
func (c *Client) Sh(t testing.TB, command string) *skerryv1.Execution {
	t.Helper()
	return c.Wait(t, c.Start(t, command, nil).Id)
}

// Start runs a command without waiting.
func (c *Client) Start(t testing.TB, command string, o *skerryv1.RunOptions) *skerryv1.Execution {
	t.Helper()
	if o == nil {
		o = &skerryv1.RunOptions{}
	}
	o.Background = true
	res, err := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: command, Options: o}))
	if err != nil {
		t.Fatalf("run %q: %v", command, err)
	}
	return res.Msg.Execution
}

func (c *Client) Get(t testing.TB, id string) *skerryv1.Execution {
	t.Helper()
	res, err := c.Executions.GetExecution(t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: id}))
	if err != nil {
		t.Fatal(err)
	}
	return res.Msg.Execution
}

func (c *Client) Wait(t testing.TB, id string) *skerryv1.Execution {
	t.Helper()
	for deadline := waittest.Deadline(t); time.Now().Before(deadline); {
		res, err := c.Executions.GetExecution(t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: id, WaitMs: Millis(20 * time.Second)}))
		if err != nil {
			t.Fatal(err)
		}
		if skerryv1.Terminal(res.Msg.Execution.State) {
			return res.Msg.Execution
		}
	}
	t.Fatalf("execution %s does not end", id)
	return nil
}

// Log reads the whole output so far of one stream, or of both.
func (c *Client) Log(t testing.TB, id, stream string) string {
	t.Helper()
	var out strings.Builder
	began := time.Now()
	for cursor := uint64(0); ; {
		res, err := c.Executions.ReadExecutionLogs(t.Context(), connect.NewRequest(&skerryv1.ReadExecutionLogsRequest{ExecutionId: id, Cursor: cursor, Stream: stream}))
		if err != nil {
			t.Fatal(err)
		}
		caughtUp := false // on a busy machine, a running command can add output during every read
		for _, r := range res.Msg.Records {
			out.Write(r.Data)
			caughtUp = r.Time.AsTime().After(began)
		}
		if caughtUp || res.Msg.NextCursor == cursor {
			return out.String()
		}
		cursor = res.Msg.NextCursor
	}
}

func (c *Client) Write(t testing.TB, path, text string) {
	t.Helper()
	_, err := c.Files.WriteFile(t.Context(), connect.NewRequest(&skerryv1.WriteFileRequest{Path: path, IfExists: "overwrite",
		Content: &skerryv1.WriteFileRequest_Text{Text: text}}))
	if err != nil {
		t.Fatalf("write %s: %v", path, err)
	}
}

func (c *Client) Read(t testing.TB, path string) string {
	t.Helper()
	res, err := c.Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: path}))
	if err != nil {
		t.Fatalf("read %s: %v", path, err)
	}
	return res.Msg.Text
}

func (c *Client) StartInteractive(t testing.TB, command string, i *skerryv1.Interactive) *skerryv1.Execution {
	t.Helper()
	return c.Start(t, command, &skerryv1.RunOptions{Interactive: i})
}

func (c *Client) RestoreSnapshot(t testing.TB, snapshot string) {
	t.Helper()
	if _, err := c.Workspaces.RestoreWorkspace(t.Context(), connect.NewRequest(&skerryv1.RestoreWorkspaceRequest{Snapshot: snapshot})); err != nil {
		t.Fatalf("restore %s: %v", snapshot, err)
	}
}

func Beside() *skerryv1.RunOptions { return &skerryv1.RunOptions{Concurrent: new(true)} }

func Background() *skerryv1.RunOptions { return &skerryv1.RunOptions{Background: true} }

func (c *Client) Refusal(t *testing.T, o *skerryv1.RunOptions) string {
	_, err := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: o}))
	return problem.Of(err).GetReason()
}

func (c *Client) Listed(t *testing.T, req *skerryv1.ListExecutionsRequest) (ids []string) {
	t.Helper()
	res, err := c.Executions.ListExecutions(t.Context(), connect.NewRequest(req))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range res.Msg.Executions {
		ids = append(ids, e.Id)
	}
	return ids
}

// TryShell runs a command, repeating the call while the workspace is being restored.
func (c *Client) TryShell(t testing.TB, command string, o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
	for try := 0; ; try++ {
		res, err := c.Executions.RunShell(waittest.Context(t), connect.NewRequest(&skerryv1.RunShellRequest{Command: command, Options: o}))
		if err == nil {
			return c.Wait(t, res.Msg.Execution.Id), nil
		}
		if problem.Of(err).GetReason() != problem.WorkspaceMoving || try == 5 {
			return nil, err
		}
	}
}

func (c *Client) WantOutput(t testing.TB, command string, o *skerryv1.RunOptions, want string) *skerryv1.Execution {
	t.Helper()
	e, err := c.TryShell(t, command, o)
	if err != nil || e.State != "completed" || e.Stdout.GetText() != want {
		t.Fatalf("%s: %v, %v; want output %q", command, e, err, want)
	}
	return e
}
