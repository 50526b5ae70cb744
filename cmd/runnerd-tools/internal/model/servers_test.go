package model

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/api/toolspec"
)

// sent is a request as a server reads it.
type sent struct {
	Messages []struct {
		Role, Content string
		Reasoning     *string                                    `json:"reasoning_content"`
		Calls         []struct{ Function struct{ Name string } } `json:"tool_calls"`
	}
	Tools      []struct{ Function struct{ Name string } }
	MaxTokens  int64 `json:"max_tokens"`
	Completion int64 `json:"max_completion_tokens"`
	raw        string
}

// server returns the status and body of its response.
type server func(sent) (int, string)

func (s server) RoundTrip(r *http.Request) (*http.Response, error) {
	data, _ := io.ReadAll(r.Body)
	req := sent{raw: string(data)}
	if err := json.Unmarshal(data, &req); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	status, body := s(req)
	w.WriteHeader(status)
	_, _ = w.WriteString(body)
	return w.Result(), nil
}

func (s server) client() *Client {
	return newClient(toolspec.ModelSettings{Service: toolspec.Service{URL: "http://model.invalid/v1"}, Names: []string{"m", "other"}, RequestTimeout: time.Minute, MaxOutputTokens: 8192},
		"", &http.Client{Transport: s})
}

// streamed has the usage on the last chunk, as DeepSeek sends it.
func streamed(finish string, deltas ...string) (int, string) {
	var out strings.Builder
	for _, delta := range deltas {
		fmt.Fprintf(&out, `data: {"id":"1","object":"chat.completion.chunk","choices":[{"index":0,"delta":%s,"finish_reason":null}]}`+"\n\n", delta)
	}
	fmt.Fprintf(&out, `data: {"id":"1","choices":[{"index":0,"delta":{"content":""},"finish_reason":%q}],"usage":{"prompt_tokens":7,"completion_tokens":3,"total_tokens":10}}`+"\n\ndata: [DONE]\n\n", finish)
	return http.StatusOK, out.String()
}

func text(content string) string { return fmt.Sprintf(`{"content":%q}`, content) }

func refused(message string) (int, string) {
	return http.StatusBadRequest, fmt.Sprintf(`{"error":{"message":%q,"type":"invalid_request_error","param":null}}`, message)
}

func complete(t *testing.T, c *Client, req Request) Reply {
	t.Helper()
	req.Messages = append([]Message{{Role: "user", Content: "hi"}}, req.Messages...)
	reply, err := c.Complete(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

func TestReasoningIsSentBack(t *testing.T) {
	var last sent
	calls := 0
	deepSeek := server(func(r sent) (int, string) {
		last, calls = r, calls+1
		for _, m := range r.Messages {
			if m.Role == "assistant" && m.Reasoning == nil {
				return refused("The `reasoning_content` in the thinking mode must be passed back to the API.")
			}
		}
		return streamed("stop", `{"content":null,"reasoning_content":"one "}`, `{"content":null,"reasoning_content":"two"}`, `{"content":"a </think>\nb","reasoning_content":null}`)
	}).client()
	reply := complete(t, deepSeek, Request{})
	history := []Message{{Role: "assistant", Content: "without"}, {Role: "assistant", Content: reply.Content, Reasoning: reply.Reasoning}}
	if complete(t, deepSeek, Request{Messages: history}); calls != 2 || *last.Messages[2].Reasoning != "one two" || reply.Content != "a </think>\nb" {
		t.Errorf("%d calls, the last: %s", calls, last.raw)
	}
	complete(t, deepSeek, Request{Messages: history[:1]}) // a conversation that was stored without reasoning

	complete(t, server(func(r sent) (int, string) {
		if strings.Contains(r.raw, reasoningField) {
			return refused("'messages.1' : property 'reasoning_content' is unsupported")
		}
		return streamed("stop", text("ok"))
	}).client(), Request{Messages: history})
}

func TestMaxCompletionTokens(t *testing.T) {
	var limits [][2]int64
	c := server(func(r sent) (int, string) {
		if limits = append(limits, [2]int64{r.MaxTokens, r.Completion}); r.MaxTokens > 0 && strings.Contains(r.raw, `"model":"m"`) {
			return refused("Unsupported parameter: 'max_tokens' is not supported with this model. Use 'max_completion_tokens' instead.")
		}
		return streamed("stop", text("ok"))
	}).client()
	for _, name := range []string{"", "m", "other"} {
		complete(t, c, Request{Model: name, MaxTokens: 9})
	}
	if got := fmt.Sprint(limits); got != "[[9 0] [0 9] [0 9] [9 0]]" {
		t.Error(got)
	}
}

func TestRequestFields(t *testing.T) {
	var got string
	c := server(func(r sent) (int, string) { got = r.raw; return streamed("stop", text("ok")) }).client()
	c.settings.ThinkingKwarg = "enable_thinking"
	c.settings.RequestFields = map[string]any{"temperature": 0.6, "a.b": 1, "stream_options": nil, "thinking": map[string]any{"type": "disabled"}, "chat_template_kwargs": map[string]any{"x": 1}}
	complete(t, c, Request{})
	for _, want := range []string{`"temperature":0.6`, `"a.b":1`, `"stream_options":null`, `"thinking":{"type":"disabled"}`, `"chat_template_kwargs":{"enable_thinking":false,"x":1}`, `"stream":true`} {
		if !strings.Contains(got, want) {
			t.Errorf("no %s in %s", want, got)
		}
	}
}

func TestFinishReasons(t *testing.T) {
	const retried = "whole false false"
	for finish, want := range map[string]string{
		"abort": retried, "aborted": retried, "error": retried, "repetition": retried, "insufficient_system_resource": retried,
		"length": "half true false", "model_length": "half true false", "content_filter": "half true true", "eos_token": "half false false",
	} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			reply := complete(t, server(func(sent) (int, string) {
				if calls++; calls == 1 {
					return streamed(finish, text("half"))
				}
				return streamed("stop", text("whole"))
			}).client(), Request{})
			if got := fmt.Sprintf("%s %t %t", reply.Content, reply.Truncated, reply.Filtered); got != want {
				t.Errorf("%s: got %s, want %s", finish, got, want)
			}
		})
	}
}

func TestLastingFaultsAreReported(t *testing.T) {
	for want, s := range map[string]server{
		"attempt 6: the server ended the reply early (abort)": func(sent) (int, string) { return streamed("abort", text("half")) },
		`attempt 6: HTTP 200: {"error":"Engine callback timeout."`: func(sent) (int, string) {
			return 200, `{"error":"Engine callback timeout.","error_type":"Internal Server Error"}`
		},
		"attempt 6: HTTP 400: reasoning_content": func(sent) (int, string) { return refused("reasoning_content") },
		"exceeds the model's context window":     func(sent) (int, string) { return refused("prompt is too long") },
	} {
		synctest.Test(t, func(t *testing.T) {
			if _, err := s.client().Complete(t.Context(), Request{}); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		})
	}
}

func TestOverflowShortensTheRequest(t *testing.T) {
	_, full := streamed("length", text("half"))
	for name, c := range map[string]struct {
		status int
		body   string
	}{
		"OpenAI":    {400, `{"error":{"message":"This model's maximum context length is 8192 tokens. However, you requested 9096 tokens.","code":"context_length_exceeded"}}`},
		"vLLM":      {400, `{"object":"error","message":"'max_tokens' or 'max_completion_tokens' is too large: 8192. This model's maximum context length is 40960 tokens and your request has 33000 input tokens (8192 > 40960 - 33000).","type":"BadRequestError","param":null,"code":400}`},
		"SGLang":    {200, `data: {"error":{"object":"error","message":"The input (50000 tokens) is longer than the model's context length (40960 tokens).","code":400}}` + "\n\n"},
		"llama.cpp": {400, `{"error":{"code":400,"message":"the request exceeds the available context size, try increasing it","type":"exceed_context_size_error"}}`},
		"MindIE":    {424, `{"error":"Failed to enqueue inferRequest. This model's maximum input ids length cannot be greater than 2048,the input ids length is 9000","error_type":"Failed Dependency"}`},
		"proxy":     {413, `<html><title>413 Request Entity Too Large</title></html>`},
		"mid-reply": {200, full},
	} {
		calls := 0
		client := server(func(r sent) (int, string) {
			if calls++; r.Messages[0].Content != "short" {
				return c.status, c.body
			}
			return streamed("stop", text(fmt.Sprint(r.MaxTokens)))
		}).client()
		reply := complete(t, client, Request{Shorten: func() []Message { return []Message{{Role: "user", Content: "short"}} }})
		if calls != 2 || reply.Content != "8192" || name == "mid-reply" && reply.Usage.Total != 20 {
			t.Errorf("%s: %+v after %d calls", name, reply, calls)
		}
	}
	small := server(func(r sent) (int, string) {
		if r.MaxTokens > 4000 {
			return refused("This model's maximum context length is 4096 tokens")
		}
		return streamed("stop", text(fmt.Sprint(r.MaxTokens)))
	})
	if reply := complete(t, small.client(), Request{}); reply.Content != "2048" {
		t.Errorf("%+v", reply)
	}
}

func TestReasoningInTheContent(t *testing.T) {
	for content, want := range map[string]string{
		"Let me see.\n</think>\n\nanswer":      "answer",
		`They said "hi"</think>answer`:         "answer",
		"</think>answer with </think>":         "answer with </think>",
		"<think>hm</think>\nanswer":            "answer",
		"Split at `</think>`.":                 "",
		"It ends with </think> there.":         "",
		"Write <think>x</think>y.":             "",
		"```\nreasoning\n</think>\nreply\n```": "",
	} {
		if want == "" {
			want = content
		}
		c := server(func(sent) (int, string) { return streamed("stop", text(content[:3]), text(content[3:])) }).client()
		if got := complete(t, c, Request{}).Content; got != want {
			t.Errorf("%q: got %q", content, got)
		}
	}
}

var mindIEName = regexp.MustCompile(`^[a-zA-Z0-9_-]{1,64}$`)

func TestMindIEAcceptsTheRequest(t *testing.T) {
	long := "mcp__library__" + strings.Repeat("x", 60)
	c := server(func(r sent) (int, string) {
		named := r.Tools
		for _, m := range r.Messages {
			if named = append(named, m.Calls...); m.Role != "tool" && m.Calls == nil && m.Content == "" {
				return 422, `{"error":"Request param \"content\" should not be empty","error_type":"Input Validation Error"}`
			}
		}
		for _, f := range named {
			if !mindIEName.MatchString(f.Function.Name) {
				return 422, `{"error":"The name of function must be a-z, A-Z, 0-9, common chinese characters, underscores and dashe within max length of 64","error_type":"Input Validation Error"}`
			}
		}
		return streamed("tool_calls", fmt.Sprintf(`{"tool_calls":[{"index":0,"id":"1","type":"function","function":{"name":%q,"arguments":"{}"}}]}`, r.Tools[1].Function.Name))
	}).client()
	reply := complete(t, c, Request{Tools: []Tool{{Name: long + "a"}, {Name: long + "b"}},
		Messages: []Message{{Role: "assistant"}, {Role: "assistant", ToolCalls: []ToolCall{{"1", "functions.run_shell", "{}"}}}, {Role: "tool", ToolCallID: "1"}}})
	if reply.ToolCalls[0].Name != long+"b" {
		t.Errorf("%+v", reply)
	}
}

func FuzzModelText(f *testing.F) {
	f.Add("a.b</think>c")
	f.Fuzz(func(t *testing.T, text string) {
		if !mindIEName.MatchString(wireName(text)) || !strings.Contains(text, withoutReasoning(text)) {
			t.Errorf("%q, %q", wireName(text), withoutReasoning(text))
		}
	})
}
