package model

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/testkit/modeltest"
)

// direct calls a script without a socket, so that synctest controls the time.
type direct modeltest.Script

func (d direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	modeltest.Script(d).ServeHTTP(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func TestRetries(t *testing.T) {
	for name, c := range map[string]struct {
		fault          modeltest.Reply
		faults, calls  int
		elapsed        time.Duration
		wantInTheError string
	}{
		"rate limit":    {modeltest.Reply{Status: 429}, 5, 6, 5 * time.Second, ""},
		"lasting fault": {modeltest.Reply{Status: 503, Text: "loading"}, 6, 6, 5 * time.Second, "HTTP 503: loading"},
		"cut stream":    {modeltest.Reply{Text: "hal", Tool: "rm", Cut: true}, 1, 2, firstDelay, ""},
		"timeout":       {modeltest.Reply{Hang: true}, 1, 2, time.Minute + firstDelay, ""},
		"wrong key":     {modeltest.Reply{Status: 401, Text: "bad key hunter2"}, 1, 1, 0, "HTTP 401: bad key [redacted]"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				calls, start := 0, time.Now()
				settings := toolspec.ModelSettings{Service: toolspec.Service{URL: "http://model.invalid/v1"}, Names: []string{"m"}, RequestTimeout: time.Minute, MaxOutputTokens: 9, ThinkingKwarg: "think"}
				client := newClient(settings, "hunter2\n", &http.Client{Transport: direct(func(r modeltest.Request) modeltest.Reply {
					if r.Model != "m" || !r.Kwargs["think"] || r.HTTP.Header.Get("Authorization") != "Bearer hunter2" {
						t.Errorf("request: %+v", r)
					}
					if calls++; calls <= c.faults {
						return c.fault
					}
					return modeltest.Reply{Text: "<think>hm</think>\nwhole"}
				})})
				reply, err := client.Complete(t.Context(), Request{Messages: []Message{{Role: "user", Content: "hi"}}, Thinking: true})
				if calls != c.calls || time.Since(start) != c.elapsed {
					t.Errorf("%d calls in %v", calls, time.Since(start))
				}
				if c.wantInTheError != "" {
					if err == nil || !strings.Contains(err.Error(), c.wantInTheError) {
						t.Errorf("error: %v", err)
					}
				} else if err != nil || reply.Content != "whole" || reply.ToolCalls != nil || reply.Usage.Total != modeltest.Tokens {
					t.Errorf("%+v, %v", reply, err)
				}
			})
		})
	}
}

func FuzzFence(f *testing.F) {
	f.Add("x = 1")
	f.Add("a\n```go\nb\n```\n")
	f.Fuzz(func(t *testing.T, text string) {
		Unfence(text)
		if block, around := Unfence("before\n" + Fence(text) + "after"); block != strings.TrimSuffix(text, "\n")+"\n" || around != "before\nafter" {
			t.Errorf("%q, %q", block, around)
		}
	})
}
