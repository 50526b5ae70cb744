// Package modeltest is a scripted OpenAI-compatible chat endpoint for tests.
package modeltest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// Tokens is the usage that each reply reports.
const Tokens = 100

// Request is what a script sees of a call.
type Request struct {
	Model    string
	Messages []struct{ Role, Content string }
	Tools    []struct{ Function struct{ Name string } }
	Kwargs   map[string]bool `json:"chat_template_kwargs"`
	HTTP     *http.Request   `json:"-"`
}

// Last returns the content of the last message.
func (r Request) Last() string { return r.Messages[len(r.Messages)-1].Content }

// Reply is a script's response.
type Reply struct {
	Text            string
	Tool, Arguments string
	Status          int  // fail with this status, Text and "Retry-After: 1"
	Cut             bool // end the stream early
	Hang            bool // send nothing until the client disconnects
}

// Script is an http.Handler that streams its replies.
type Script func(Request) Reply

type object = map[string]any

func (s Script) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	req := Request{HTTP: r}
	if body, err := io.ReadAll(r.Body); err != nil || json.Unmarshal(body, &req) != nil || r.URL.Path != "/v1/chat/completions" {
		http.Error(w, "not a chat completion request", http.StatusBadRequest)
		return
	}
	switch reply := s(req); {
	case reply.Hang:
		<-r.Context().Done()
	case reply.Status != 0:
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(reply.Status)
		_ = json.NewEncoder(w).Encode(object{"error": object{"message": reply.Text}})
	default:
		w.Header().Set("Content-Type", "text/event-stream")
		reply.stream(w)
	}
}

func (r Reply) stream(w io.Writer) {
	send := func(chunk object) {
		chunk["id"], chunk["object"] = "chatcmpl-1", "chat.completion.chunk"
		data, _ := json.Marshal(chunk)
		fmt.Fprintf(w, "data: %s\n\n", data)
	}
	delta := func(d object, finish any) {
		send(object{"choices": []object{{"index": 0, "delta": d, "finish_reason": finish}}})
	}
	delta(object{"role": "assistant", "content": r.Text}, nil)
	finish := "stop"
	if r.Tool != "" {
		finish = "tool_calls"
		delta(object{"tool_calls": []object{{"index": 0, "id": "call_1", "type": "function", "function": object{"name": r.Tool}}}}, nil)
		delta(object{"tool_calls": []object{{"index": 0, "function": object{"arguments": r.Arguments}}}}, nil)
	}
	if r.Cut {
		return
	}
	delta(object{}, finish)
	send(object{"choices": []object{}, "usage": object{"prompt_tokens": Tokens - 10, "completion_tokens": 10, "total_tokens": Tokens}})
	fmt.Fprintf(w, "data: [DONE]\n\n")
}
