package e2b

import (
	"encoding/binary"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/e2btest"
	"skerry.internal/internal/testkit/imagetest"
)

// wire is an encoded message. These tests use the field numbers of E2B's definitions, and none of the listener's code.
type wire string

// pb encodes pairs of a field number and an int, a string or a message.
func pb(pairs ...any) wire {
	var out []byte
	for i := 0; i < len(pairs); i += 2 {
		number := protowire.Number(pairs[i].(int))
		switch value := pairs[i+1].(type) {
		case int:
			out = protowire.AppendVarint(protowire.AppendTag(out, number, protowire.VarintType), uint64(value))
		case string:
			out = protowire.AppendString(protowire.AppendTag(out, number, protowire.BytesType), value)
		case wire:
			out = protowire.AppendString(protowire.AppendTag(out, number, protowire.BytesType), string(value))
		}
	}
	return wire(out)
}

// all returns the values of a field. That of a number is its varint.
func (w wire) all(field protowire.Number) (values []wire) {
	for data := []byte(w); len(data) > 0; {
		number, kind, size := protowire.ConsumeField(data)
		value := data[protowire.SizeTag(number):size]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if number == field {
			values = append(values, wire(value))
		}
		data = data[size:]
	}
	return values
}

// at follows a path of fields. A missing one is empty.
func (w wire) at(path ...protowire.Number) wire {
	for _, field := range path {
		w = append(w.all(field), "")[0]
	}
	return w
}

func (w wire) number() int {
	n, _ := protowire.ConsumeVarint([]byte(w))
	return int(n)
}

func (s e2bSandbox) unary(status int, procedure string, req wire) wire {
	s.T.Helper()
	return wire(s.envd(status, "POST "+procedure, string(req), "Content-Type", "application/proto", "Connect-Protocol-Version", "1"))
}

// protoStream is the response of a streaming call.
type protoStream struct {
	t    *testing.T
	body io.Reader
}

func (s e2bSandbox) stream(procedure string, requests ...wire) protoStream {
	s.T.Helper()
	var body strings.Builder
	for _, req := range requests {
		body.WriteString(e2btest.Frame(string(req)))
	}
	const contentType = "application/connect+proto"
	res, err := request(s.E2BAPI, "POST "+procedure, strings.NewReader(body.String()), s.headers("Content-Type", contentType, "Accept-Encoding", "identity")...) //nolint:bodyclose // the cleanup does
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { _ = res.Body.Close() })
	if res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != contentType {
		s.T.Fatalf("%s: %s, %v", procedure, res.Status, res.Header)
	}
	return protoStream{s.T, res.Body}
}

// next returns a message, or the JSON that ends the stream.
func (p protoStream) next() (message wire, last bool) {
	p.t.Helper()
	head := make([]byte, 5)
	if _, err := io.ReadFull(p.body, head); err != nil {
		p.t.Fatal(err)
	}
	data := make([]byte, binary.BigEndian.Uint32(head[1:]))
	if _, err := io.ReadFull(p.body, data); err != nil {
		p.t.Fatal(err)
	}
	return wire(data), head[0]&2 != 0
}

// processResult has the rest of a process's stream.
type processResult struct{ stdout, stderr, pty, end, trailer wire }

func (p protoStream) result() (r processResult) {
	p.t.Helper()
	for {
		message, last := p.next()
		if last {
			r.trailer = message
			return r
		}
		r.stdout += message.at(1, 2, 1)
		r.stderr += message.at(1, 2, 2)
		r.pty += message.at(1, 2, 3)
		r.end += message.at(1, 3)
	}
}

// started reads the first message of a process's stream, and returns a selector of its pid.
func (p protoStream) started() wire {
	p.t.Helper()
	message, last := p.next()
	if last || message.at(1, 1, 1).number() == 0 {
		p.t.Fatalf("the stream begins with %q", message)
	}
	return pb(1, message.at(1, 1, 1).number())
}

func bashScript(script string) wire { return pb(1, "/bin/bash", 2, "-c", 2, script) }

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}

func TestE2BProcessesInProtobuf(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "", "")
	s := create(a, `{"templateID":"`+a.Load("box:1", imagetest.Bash(t))+`"}`)
	success := pb(2, 1, 3, "exit status 0")

	// cat ends only if the false value of stdin arrives. The exit code is a sint32, so 3 is sent as 6.
	config := bashScript(`cat; printf '%s %s\377' $A $PWD; echo bad >&2; exit 3`) + pb(3, pb(1, "A", 2, "b"), 4, "/tmp")
	equal(t, "a command", s.stream(e2bProcess+"Start", pb(1, config, 4, 0)).result(),
		processResult{stdout: "b /tmp\377", stderr: "bad\n", end: pb(1, 6, 2, 1, 3, "exit status 3", 4, "exit status 3"), trailer: "{}"})

	reader := s.stream(e2bProcess+"Start", pb(1, bashScript("cat"), 3, "tagged"))
	byPID, byTag := reader.started(), pb(2, "tagged")
	listed := s.unary(200, e2bProcess+"List", "").at(1)
	equal(t, "the list", [3]wire{listed.at(1, 1), pb(1, listed.at(2).number()), listed.at(3)}, [3]wire{"/bin/bash", byPID, "tagged"})
	equal(t, "the listed arguments", len(listed.at(1).all(2)), 2)
	second := s.stream(e2bProcess+"Connect", pb(1, byTag))
	equal(t, "the connected process", second.started(), byPID)
	equal(t, "SendInput", s.unary(200, e2bProcess+"SendInput", pb(1, byTag, 2, pb(1, "one\x00"))), "")
	equal(t, "StreamInput", s.stream(e2bProcess+"StreamInput", pb(1, pb(1, byPID)), pb(3, ""), pb(2, pb(2, pb(1, "two")))).result(), processResult{trailer: "{}"})
	equal(t, "CloseStdin", s.unary(200, e2bProcess+"CloseStdin", pb(1, byPID)), "")
	for _, stream := range []protoStream{reader, second} {
		equal(t, "the input", stream.result(), processResult{stdout: "one\x00two", end: success, trailer: "{}"})
	}

	terminal := s.stream(e2bProcess+"Start", pb(1, bashScript("stty size; read; stty size"), 2, pb(1, pb(1, 80, 2, 24))))
	byPID = terminal.started()
	for printed := wire(""); !strings.Contains(string(printed), "24 80"); {
		message, _ := terminal.next()
		printed += message.at(1, 2, 3)
	}
	equal(t, "Update", s.unary(200, e2bProcess+"Update", pb(1, byPID, 2, pb(1, pb(1, 100, 2, 30)))), "")
	s.unary(200, e2bProcess+"SendInput", pb(1, byPID, 2, pb(2, "\n")))
	devtest.WantTexts(t, string(terminal.result().pty), "30 100")

	for signal, status := range map[int]string{9: "signal: killed", 15: "signal: terminated"} {
		sleeper := s.stream(e2bProcess+"Start", pb(1, pb(1, "sleep", 2, "600")))
		byPID = sleeper.started()
		equal(t, "SendSignal", s.unary(200, e2bProcess+"SendSignal", pb(1, byPID, 2, signal)), "")
		equal(t, "the end", sleeper.result().end, pb(1, 1, 3, status, 4, status)) // the code is -1
	}

	// Errors are JSON in either encoding.
	devtest.WantTexts(t, string(s.unary(404, e2bProcess+"SendSignal", pb(1, byPID, 2, 9))), `"code":"not_found"`)
	devtest.WantTexts(t, string(s.unary(400, e2bProcess+"List", "\x0a")), `"code":"invalid_argument"`, "not valid protobuf")
	devtest.WantTexts(t, string(s.stream(e2bProcess+"Start", pb(1, pb(1, "true", 4, "none"))).result().trailer), `"code":"invalid_argument"`, "/home/user/none")
	devtest.WantTexts(t, string(s.stream(e2bProcess+"Start", pb(1, pb(1, "true"), 5, 1)).result().trailer), "field 5 of request is not supported")
	control(a, 204, "POST /sandboxes/"+s.SandboxID+"/pause", "")
	devtest.WantTexts(t, string(s.stream(e2bProcess+"Start", pb(1, pb(1, "true"))).result().trailer), `"code":"unavailable"`)
}

func TestE2BFilesInProtobuf(t *testing.T) {
	t.Parallel()
	const service = "/filesystem.Filesystem/"
	a := devtest.NewE2B(t, "", "")
	s := create(a, `{"templateID":"`+a.Load("box:1", imagetest.Bash(t))+`"}`)

	made := s.unary(200, service+"MakeDir", pb(1, "d/sub")).at(1)
	equal(t, "the new directory", [2]wire{made.at(3), made.at(2)}, [2]wire{"/home/user/d/sub", "\x02"})
	s.envd(200, "POST /files?path=d/f", "hello", "Content-Type", "application/octet-stream", "X-Metadata-Key", "value")
	s.prints("chmod 640 d/f; TZ=UTC touch -t 200109090146.40 d/f; ln -s f d/link; touch d/sub/$'\\377'", "")
	equal(t, "Stat", s.unary(200, service+"Stat", pb(1, "d/f")),
		pb(1, pb(1, "f", 2, 1, 3, "/home/user/d/f", 4, 5, 5, 0o640, 6, "-rw-r-----", 7, "user", 8, "user", 9, pb(1, 1_000_000_000), 11, pb(1, "key", 2, "value"))))
	link := s.unary(200, service+"Stat", pb(1, "d/link")).at(1)
	equal(t, "a link", [2]wire{link.at(10), link.at(12)}, [2]wire{"/home/user/d/f", "\x01"})
	equal(t, "one level", len(s.unary(200, service+"ListDir", pb(1, "d", 2, 1)).all(1)), 3)
	equal(t, "two levels", len(s.unary(200, service+"ListDir", pb(1, "d", 2, 2)).all(1)), 4)
	equal(t, "a name that is not UTF-8", s.unary(200, service+"ListDir", pb(1, "d/sub", 2, 1)).at(1, 1), "\uFFFD")

	watch := pb(1, "d", 2, 1, 3, 1, 4, 1)
	watcher := s.unary(200, service+"CreateWatcher", watch)
	watching := s.stream(service+"WatchDir", watch)
	first, _ := watching.next()
	equal(t, "the start of a watch", first, pb(1, ""))
	s.unary(200, service+"MakeDir", pb(1, "d/sub/new"))
	streamed, _ := watching.next()
	var polled wire
	a.D.Eventually("the watcher has an event", func() bool {
		polled = s.unary(200, service+"GetWatcherEvents", watcher)
		return polled != ""
	})
	for _, event := range []wire{streamed.at(2), polled.at(1)} {
		equal(t, "the event", [3]wire{event.at(1), event.at(2), event.at(3, 1)}, [3]wire{"sub/new", "\x01", "new"})
	}
	equal(t, "RemoveWatcher", s.unary(200, service+"RemoveWatcher", watcher), "")

	equal(t, "Move", s.unary(200, service+"Move", pb(1, "d/f", 2, "d/g")).at(1, 1), "g")
	equal(t, "Remove", s.unary(200, service+"Remove", pb(1, "d/g")), "")
	devtest.WantTexts(t, string(s.unary(404, service+"Stat", pb(1, "d/g"))), `"code":"not_found"`)
	devtest.WantTexts(t, string(s.unary(409, service+"MakeDir", pb(1, "d"))), `"code":"already_exists"`)
	devtest.WantTexts(t, string(s.stream(service+"WatchDir", pb(1, "none")).result().trailer), `"code":"not_found"`)
}
