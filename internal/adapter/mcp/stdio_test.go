package mcp

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A client that pipes its requests in and closes gets every answer, also of
// calls that still wait when the input ends.
func TestStdioAnswersBeforeItEnds(t *testing.T) {
	called, release := make(chan struct{}), make(chan struct{})
	f := &fake{t: t, runShell: func(ctx context.Context, _ *skerryv1.RunShellRequest) (*skerryv1.Execution, error) {
		close(called)
		select {
		case <-release:
			return ended(0), nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}}
	in, out := strings.Join([]string{
		`{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"t","version":"1"}}}`,
		`{"jsonrpc":"2.0","method":"notifications/initialized"}`,
		`{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{"name":"run_shell","arguments":{"command":"x"}}}`}, "\n")+"\n", newPipe()
	read := make(chan struct{})
	server := NewServer(Clients{Starter: f, Executions: f, Files: f}, Config{})
	done := make(chan error, 1)
	go func() {
		done <- server.Run(t.Context(), Stdio(&endNotifier{Reader: strings.NewReader(in), ended: read}, out))
	}()
	go func() {
		<-called
		<-read // the input has ended before the answer is there
		close(release)
	}()
	answers := map[float64]bool{}
	for lines := bufio.NewScanner(out.r); lines.Scan(); {
		var m map[string]any
		if err := json.Unmarshal(lines.Bytes(), &m); err != nil {
			t.Fatalf("%v: %s", err, lines.Bytes())
		}
		answers[m["id"].(float64)] = m["result"] != nil
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	if !answers[1] || !answers[2] {
		t.Errorf("answers %v", answers)
	}
}

// What is no message is answered and passed over: the session goes on.
func TestStdioOutlivesWhatIsNoMessage(t *testing.T) {
	const list = `{"jsonrpc":"2.0","id":%d,"method":"tools/list"}`
	wrong := map[string]int{
		"Loading settings...": jsonrpc.CodeParseError, `{"jsonrpc":"2.0","id":`: jsonrpc.CodeParseError, "\xff\x00": jsonrpc.CodeParseError,
		fmt.Sprintf(list, 3) + fmt.Sprintf(list, 4): jsonrpc.CodeParseError, fmt.Sprintf(list, 5) + "}": jsonrpc.CodeParseError,
		`{"id":7}`: jsonrpc.CodeInvalidRequest, `"text"`: jsonrpc.CodeInvalidRequest, `[` + fmt.Sprintf(list, 8) + `]`: jsonrpc.CodeInvalidRequest,
		`{"jsonrpc":"2.0","id":9,"method":"` + strings.Repeat("x", maxFrame) + `"}`: jsonrpc.CodeInvalidRequest,
	}
	for line, code := range wrong {
		t.Run(fmt.Sprintf("%.20q", line), func(t *testing.T) {
			in := strings.Join([]string{
				`{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"t","version":"1"}}}`,
				`{"jsonrpc":"2.0","method":"notifications/initialized"}`, "", line, " " + fmt.Sprintf(list, 6) + " \t", fmt.Sprintf(list, 2)}, "\r\n") // the last one without an end
			out := newPipe()
			done := make(chan error, 1)
			go func() {
				done <- NewServer(Clients{}, Config{}).Run(t.Context(), Stdio(io.NopCloser(strings.NewReader(in)), out))
			}()
			answers := map[any]int{}
			for answer := json.NewDecoder(out.r); ; {
				var m struct {
					ID    any
					Error struct{ Code int }
				}
				if answer.Decode(&m) != nil {
					break
				}
				answers[m.ID] = m.Error.Code
			}
			if err := <-done; err != nil {
				t.Error(err)
			}
			if want := (map[any]int{1.0: 0, 2.0: 0, 6.0: 0, nil: code}); !maps.Equal(answers, want) {
				t.Errorf("answers %v, want %v", answers, want)
			}
		})
	}
}

// endNotifier tells when its end was read.
type endNotifier struct {
	io.Reader
	ended chan struct{}
}

func (e *endNotifier) Read(p []byte) (int, error) {
	n, err := e.Reader.Read(p)
	if err == io.EOF {
		select {
		case <-e.ended:
		default:
			close(e.ended)
		}
	}
	return n, err
}

func (e *endNotifier) Close() error { return nil }

type pipe struct {
	*io.PipeWriter
	r *io.PipeReader
}

func newPipe() pipe {
	r, w := io.Pipe()
	return pipe{w, r}
}
