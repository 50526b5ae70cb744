package model

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRequestBody(t *testing.T) {
	var got string
	c := server(func(r sent) (int, string) {
		got = r.raw
		return streamed("stop", text("ok"))
	}).client()
	complete(t, c, Request{
		Tools:    []Tool{{Name: "f", Description: "<d>", Schema: object{"type": "object"}}},
		Messages: []Message{{Role: "assistant", ToolCalls: []ToolCall{{"1", "f", "{}"}}}, {Role: "tool", ToolCallID: "1"}},
	})
	const want = `{"max_tokens":8192,"messages":[{"content":"hi","role":"user"},` +
		`{"content":"","role":"assistant","tool_calls":[{"function":{"arguments":"{}","name":"f"},"id":"1","type":"function"}]},` +
		`{"content":"","role":"tool","tool_call_id":"1"}],"model":"m","stream":true,"stream_options":{"include_usage":true},` +
		`"tools":[{"function":{"name":"f","description":"<d>","parameters":{"type":"object"}},"type":"function"}]}` + "\n"
	if got != want {
		t.Errorf("got  %swant %s", got, want)
	}
}

func streamOf(deltas ...string) string {
	_, body := streamed("stop", deltas...)
	return body
}

var streamForms = map[string]struct{ body, want string }{
	"comments and CRLF":  {": ping\r\n\r\nevent: x\r\n" + strings.ReplaceAll(streamOf(text("a"), text("b")), "\n", "\r\n"), "ab [] 10"},
	"several data lines": {streamOf("{\ndata:\"content\":\"a\"}"), "a [] 10"},
	"text after the end": {streamOf(text("a")) + "data: x\n\n", "a [] 10"},
	"refusal":            {streamOf(`{"refusal":"no"}`), "no [] 10"},
	"unexpected types":   {strings.Replace(streamOf(`{"reasoning":{},"tool_calls":"","content":4}`), ":7", `:"7.0"`, 1), "4 [] 10"},
	"object arguments":   {streamOf(`{"tool_calls":[{"index":-1,"id":5,"function":{"name":"f","arguments":{"a":1}}}]}`), `[{5 f {"a":1}}]`},
	"interleaved calls": {streamOf(
		`{"tool_calls":[{"index":0,"id":"a","function":{"name":"f","arguments":"["}},{"index":1,"id":"b","function":{"name":"g"}}]}`,
		`{"tool_calls":[{"index":0,"id":null,"function":{"arguments":"]"}}]}`), "[{a f []} {b g }]"},
	"huge index":   {streamOf(`{"tool_calls":[{"index":1000000000}]}`), "malformed"},
	"invalid JSON": {"data: {\n\n", "unexpected end"},
	"error":        {"data: {\"error\":\"busy\"}\n\n", "while streaming: busy"},
	"cut event":    {`data: {"choices":[{"finish_reason":"stop"}]}`, "ended before"},
}

func streamOnce(t *testing.T, body string) (Reply, error) {
	c := server(func(sent) (int, string) { return http.StatusOK, body }).client()
	return c.stream(t.Context(), Request{}, dialect{})
}

func TestStreamForms(t *testing.T) {
	for name, c := range streamForms {
		t.Run(name, func(t *testing.T) {
			reply, err := streamOnce(t, c.body)
			if got := fmt.Sprintln(reply.Content, reply.ToolCalls, reply.Usage.Total, err); !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func FuzzStream(f *testing.F) {
	for _, c := range streamForms {
		f.Add(c.body)
	}
	f.Fuzz(func(t *testing.T, body string) {
		reply, err := streamOnce(t, body)
		if len(reply.ToolCalls) > maxToolCalls || err != nil && reply.Content != "" {
			t.Errorf("%+v, %v", reply, err)
		}
	})
}

// redirect sends the client to an address, and serves a reply there. It opens no connection.
type redirect string

func (to redirect) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r.URL.Path == "/v1/chat/completions" {
		http.Redirect(w, r, string(to), http.StatusTemporaryRedirect)
	} else {
		w.WriteString(streamOf(text("ok")))
	}
	return w.Result(), nil
}

func TestRedirectsStayOnTheEndpoint(t *testing.T) {
	for to, followed := range map[redirect]bool{
		"/v2": true, "http://MODEL.invalid:80/v2": true, "/v1/chat/completions": false,
		"http://model.invalid:81/v2": false, "http://a.model.invalid/v2": false, "https://model.invalid/v2": false,
	} {
		c := server(nil).client()
		c.http.Transport = to
		_, err := c.stream(t.Context(), Request{}, dialect{})
		if (err == nil) != followed {
			t.Errorf("%s: %v", to, err)
		}
	}
}
