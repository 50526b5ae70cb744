package mcp

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func running(output string) *skerryv1.Execution {
	return &skerryv1.Execution{Id: "ex_1", State: skerryv1.StateRunning, Stdout: &skerryv1.Output{Text: output, TotalBytes: uint64(len(output))}}
}

// A client that asks for it hears how its command goes on; the wait is as long
// as it said, whatever that is cut into.
func TestProgressOfACommand(t *testing.T) {
	var waits []uint32
	f := &fake{t: t, runShell: func(_ context.Context, r *skerryv1.RunShellRequest) (*skerryv1.Execution, error) {
		waits = append(waits, r.GetOptions().GetWaitMs())
		return running("first\nstep 2 \x1b[31m" + secret + "\n\n"), nil
	}, get: func(r *skerryv1.GetExecutionRequest) (*skerryv1.Execution, error) {
		waits = append(waits, r.GetWaitMs())
		if len(waits) < 3 {
			return running("step 3"), nil
		}
		return ended(0), nil
	}}
	told := make(chan *sdk.ProgressNotificationParams, 10)
	s := connected(t, f, Config{}, &sdk.ClientOptions{ProgressNotificationHandler: func(_ context.Context, r *sdk.ProgressNotificationClientRequest) { told <- r.Params }})
	params := &sdk.CallToolParams{Name: "run_shell", Arguments: json.RawMessage(`{"command":"c","wait_ms":20000}`)}
	params.SetProgressToken("p")
	res, err := s.CallTool(t.Context(), params)
	if err != nil || res.IsError || !strings.Contains(res.Content[0].(*sdk.TextContent).Text, "completed") {
		t.Fatalf("%+v %v", res, err)
	}
	if !slices.Equal(waits, []uint32{1000, 1000, 1000}) {
		t.Errorf("waits %v", waits)
	}
	first, second := <-told, <-told
	if first.ProgressToken != "p" || first.Total != 20 || second.Progress <= first.Progress || !strings.Contains(second.Message, "step 3") {
		t.Errorf("told %+v, %+v", first, second)
	}
	if !strings.Contains(first.Message, "execution ex_1 is running") || !strings.Contains(first.Message, "step 2") || strings.Contains(first.Message, secret) || strings.ContainsRune(first.Message, 0x1b) {
		t.Errorf("told %q", first.Message)
	}
	// Without a token it is one call.
	waits = nil
	if s.good("run_shell", `{"command":"c","wait_ms":20000}`); !slices.Equal(waits, []uint32{20000}) {
		t.Errorf("waits %v", waits)
	}
}

// A progress token is repeated in each message: it is what the protocol says, and short.
func TestOddProgressTokensAreRefused(t *testing.T) {
	f := &fake{t: t, runShell: func(context.Context, *skerryv1.RunShellRequest) (*skerryv1.Execution, error) { return ended(0), nil }}
	s := newSession(t, f)
	for name, c := range map[string]struct {
		token   any
		refused bool
	}{
		"number": {7, false}, "at the limit": {strings.Repeat("x", maxToken), false}, "over it": {strings.Repeat("x", maxToken+1), true},
		"list": {[]any{1}, true}, "object": {map[string]any{"a": 1}, true}, "bool": {true, true},
	} {
		res, err := s.CallTool(t.Context(), &sdk.CallToolParams{Meta: sdk.Meta{"progressToken": c.token}, Name: "run_shell", Arguments: json.RawMessage(`{"command":"c"}`)})
		if err != nil || res.IsError != c.refused {
			t.Errorf("%s: %+v %v", name, res, err)
		}
	}
}

// A resource is of one snapshot, though it is read in pages, and is its agent's alone.
func TestResourcesAreWholeAndPrivate(t *testing.T) {
	f := &fake{t: t, read: func(r *skerryv1.ReadFileRequest) (*skerryv1.ReadFileResponse, error) {
		if r.GetOffset() == 1 {
			return &skerryv1.ReadFileResponse{Text: "one\n", NextOffset: 2, Snapshot: "old"}, nil
		}
		return &skerryv1.ReadFileResponse{Text: "of " + r.GetSnapshot(), Snapshot: "old"}, nil
	}}
	s := newSession(t, f)
	res, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: filesURI + "a"})
	if err != nil || res.Contents[0].Text != "one\nof old" || res.CacheScope != "private" {
		t.Errorf("%+v %v", res, err)
	}
	if tools, err := s.ListTools(t.Context(), nil); err != nil || tools.CacheScope != "private" {
		t.Errorf("tools: %v %v", tools.CacheScope, err)
	}
}

// What a client cancels ends; what is cut off otherwise goes on.
func TestCancellationIsPassedOn(t *testing.T) {
	for name, cancelled := range map[string]func() bool{"cancelled": func() bool { return true }, "the program ends": func() bool { return false }, "unknown": nil} {
		t.Run(name, func(t *testing.T) {
			begun, over := make(chan string, 1), make(chan struct{})
			ended := make(chan string, 1)
			f := &fake{t: t, runShell: func(ctx context.Context, r *skerryv1.RunShellRequest) (*skerryv1.Execution, error) {
				begun <- r.GetOptions().GetIdempotencyKey()
				<-ctx.Done()
				defer close(over)
				return nil, ctx.Err()
			}, cancel: func(r *skerryv1.CancelExecutionRequest) (*skerryv1.Execution, error) {
				ended <- r.GetExecutionId()
				return running(""), nil
			}}
			key := ""
			f.list = func(*skerryv1.ListExecutionsRequest) (*skerryv1.ListExecutionsResponse, error) {
				return &skerryv1.ListExecutionsResponse{Executions: []*skerryv1.Execution{
					{Id: "ex_other", State: skerryv1.StateRunning, IdempotencyKey: "other"}, {Id: "ex_ours", State: skerryv1.StateRunning, IdempotencyKey: key}}}, nil
			}
			s := connected(t, f, Config{Cancelled: cancelled}, nil)
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				key = <-begun
				cancel()
			}()
			if _, err := s.CallTool(ctx, &sdk.CallToolParams{Name: "run_shell", Arguments: json.RawMessage(`{"command":"c"}`)}); err == nil {
				t.Fatal("a cancelled call was answered")
			}
			<-over
			if name == "cancelled" {
				if got := <-ended; got != "ex_ours" {
					t.Errorf("ended %s", got)
				}
				return
			}
			s.good("execution_status", `{}`) // by now it would have been
			select {
			case id := <-ended:
				t.Errorf("%s was ended", id)
			default:
			}
		})
	}
}

// memory is an inbox of which a test says when it has news.
type memory struct {
	news  chan struct{}
	after []uint64
}

func (m *memory) ReadInbox(_ context.Context, r *connect.Request[skerryv1.ReadInboxRequest]) (*connect.Response[skerryv1.ReadInboxResponse], error) {
	m.after = append(m.after, r.Msg.GetAfter())
	return answer(&skerryv1.ReadInboxResponse{Entries: []*skerryv1.InboxEntry{{Seq: 7, Kind: "timer", Text: "tea"}}, NextCursor: 7}, nil)
}

func (m *memory) Follow(ctx context.Context, news func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.news:
			news()
		}
	}
}

func TestInboxTellsItsSubscribers(t *testing.T) {
	box := &memory{news: make(chan struct{})}
	updated := make(chan string, 1)
	s := connected(t, &fake{t: t, inbox: box}, Config{Subscriptions: Subscribed},
		&sdk.ClientOptions{ResourceUpdatedHandler: func(_ context.Context, r *sdk.ResourceUpdatedNotificationRequest) { updated <- r.Params.URI }})
	if err := s.Subscribe(t.Context(), &sdk.SubscribeParams{URI: inboxURI}); err != nil {
		t.Fatal(err)
	}
	box.news <- struct{}{}
	if got := <-updated; got != inboxURI {
		t.Errorf("updated: %s", got)
	}
	for _, uri := range []string{inboxURI, inboxURI + "/7"} {
		res, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: uri})
		if err != nil || !strings.Contains(res.Contents[0].Text, `"tea"`) {
			t.Errorf("%s: %+v %v", uri, res, err)
		}
	}
	if !slices.Equal(box.after, []uint64{0, 7}) {
		t.Errorf("acknowledged %v", box.after)
	}
	if _, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: inboxURI + "/x"}); err == nil || !strings.Contains(err.Error(), "nextCursor") {
		t.Errorf("a wrong cursor: %v", err)
	}
}

// Results link to files, whose names may be anything.
func TestLinksLeadToFiles(t *testing.T) {
	const odd = "a b/ü?#%41.txt"
	f := &fake{t: t, runShell: func(context.Context, *skerryv1.RunShellRequest) (*skerryv1.Execution, error) {
		e := ended(0)
		e.Changes = &skerryv1.Changes{Created: []string{odd}, CreatedCount: 1, Deleted: []string{"gone"}, DeletedCount: 1}
		return e, nil
	}, read: func(r *skerryv1.ReadFileRequest) (*skerryv1.ReadFileResponse, error) {
		file := &skerryv1.FileInfo{Path: r.GetPath(), Size: 8}
		switch {
		case r.GetMedia():
			return &skerryv1.ReadFileResponse{Media: &skerryv1.Media{Data: []byte("pixels"), MediaType: "image/png"}}, nil
		case r.GetPath() == "binary":
			return &skerryv1.ReadFileResponse{File: file, Binary: true, MediaType: "image/png"}, nil
		case r.GetPath() == "large":
			return &skerryv1.ReadFileResponse{File: file, Text: strings.Repeat("x", 40<<10), NextOffset: r.GetOffset() + 1}, nil
		case r.GetPath() != odd:
			return nil, problem.Missing("path", "no such file")
		case r.GetOffset() == 1:
			return &skerryv1.ReadFileResponse{File: file, Text: "one\n", NextOffset: 2}, nil
		}
		return &skerryv1.ReadFileResponse{File: file, Text: "two\n"}, nil
	}}
	s := newSession(t, f)
	links := s.good("run_shell", `{"command":"c"}`).links
	if len(links) != 1 {
		t.Fatalf("links %q", links)
	}
	res, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: links[0]})
	if err != nil || res.Contents[0].Text != "one\ntwo\n" {
		t.Errorf("%s: %+v %v", links[0], res, err)
	}
	for path, want := range map[string]string{"binary": "pixels", "large": "more from offset 3"} {
		if res, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: filesURI + path}); err != nil || !strings.Contains(res.Contents[0].Text+string(res.Contents[0].Blob), want) {
			t.Errorf("%s lacks %q: %v", path, want, err)
		}
	}
	if _, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: filesURI + "none"}); err == nil || !strings.Contains(err.Error(), "not found") {
		t.Errorf("missing file: %v", err)
	}
}
