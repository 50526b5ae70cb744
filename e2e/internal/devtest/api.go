package devtest

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func (d *Dev) Post(path, token, body string) (int, string) {
	d.T.Helper()
	req, err := http.NewRequest(http.MethodPost, d.Ready.Endpoint+path, strings.NewReader(body))
	if err != nil {
		d.T.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		d.T.Fatal(err)
	}
	defer res.Body.Close()
	b, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(b)
}

type TLSBearer struct {
	Token string
	Next  http.RoundTripper
}

func (b TLSBearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.Token)
	return b.Next.RoundTrip(r)
}

func (d *Dev) Inbox(token string) rpc.InboxServiceClient {
	return rpc.NewInboxServiceClient(&http.Client{Transport: Bearer(token)}, d.Ready.Endpoint)
}

func (d *Dev) Connection(token string) (connect.HTTPClient, string) {
	return &http.Client{Transport: Bearer(token)}, d.Ready.Endpoint
}

// Fork returns the child and its token once its workspace is ready.
func (d *Dev) Fork(token string, req *skerryv1.ForkAgentRequest) (*Client, string) {
	d.T.Helper()
	res, err := rpc.NewForkServiceClient(d.Connection(token)).ForkAgent(d.T.Context(), connect.NewRequest(req))
	if err != nil {
		d.T.Fatal(err)
	}
	child := &Mover{Client: d.Client(res.Msg.Secret)}
	d.Eventually("the fork is ready "+res.Msg.Workspace.Detail, func() bool { return child.Find(d.T, res.Msg.Workspace.Id).State == skerryv1.WorkspaceReady })
	return child.Client, res.Msg.Secret
}

func (d *Dev) Cancel(c *Client, id string) {
	d.T.Helper()
	_, err := c.Executions.CancelExecution(d.T.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: id, WaitMs: Millis(20 * time.Second)}))
	if err != nil {
		d.T.Fatal(err)
	}
}

// AwaitText repeats a call until it succeeds with the wanted text.
func (d *Dev) AwaitText(s MCPSession, name string, args ToolArgs, want string) {
	s.T.Helper()
	d.Eventually(fmt.Sprintf("%s %v says %q", name, args, want), func() bool {
		text, _, failed := s.Tool(name, args)
		return !failed && strings.Contains(text, want)
	})
}

func (d *Dev) Metrics() string {
	res, err := http.Get(d.Ready.MetricsURL)
	if err != nil {
		d.T.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		d.T.Fatal(err)
	}
	return string(b)
}

func (d *Dev) AwaitPrepared(n int) {
	d.T.Helper()
	d.Eventually("sandboxes are prepared", func() bool {
		return strings.Contains(d.Metrics(), fmt.Sprintf("skerry_runner_prepared_sandboxes %d\n", n))
	})
}

func (d *Dev) StartPreparedWith(t *testing.T, c *Client, command string, o *skerryv1.RunOptions) *skerryv1.Execution {
	t.Helper()
	c.Wait(t, c.Start(t, "true", o).Id)
	d.AwaitPrepared(1)
	e := c.Start(t, command, o)
	d.Eventually("the prepared sandbox is used", func() bool {
		return strings.Contains(d.Metrics(), `skerry_runner_launches_total{path="prepared"} 1`)
	})
	return e
}

func (d *Dev) PolicyToken(parent string, flags ...string) string {
	return d.Command([]string{"SKERRY_TOKEN=" + cmp.Or(parent, d.Ready.Token)}, append([]string{"token", "create", "--agent", "ann"}, flags...)...)
}

// FillJournalPool reads until the runner has opened all connections to its journal
// that it ever will: one that writes, four that read.
func (d *Dev) FillJournalPool(c *Client) {
	d.T.Helper()
	d.Eventually("all connections to the journal are open", func() bool {
		var wg sync.WaitGroup
		for range 32 {
			wg.Go(func() {
				if _, err := c.Executions.ListExecutions(d.T.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{})); err != nil {
					d.T.Error(err)
				}
			})
		}
		wg.Wait()
		open := 0
		links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", d.Ready.PID))
		for _, link := range links {
			if file, _ := os.Readlink(link); filepath.Base(file) == "journal.db" {
				open++
			}
		}
		return open == 5 || d.T.Failed()
	})
}

// Settled returns a measurement once it has stayed the same for a second. A runner refills its
// waiting shims and connections in the background, so a single sample can be too low for a baseline.
func Settled[T comparable](d *Dev, measure func() T) T {
	d.T.Helper()
	last, since := measure(), time.Now()
	d.Eventually("a steady state", func() bool {
		if now := measure(); now != last {
			last, since = now, time.Now()
		}
		return time.Since(since) >= time.Second
	})
	return last
}
