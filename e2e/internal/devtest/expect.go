package devtest

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func Decoded[T any](t *testing.T, text string) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatal(err)
	}
	return value
}

func WantState(t testing.TB, e *skerryv1.Execution, state, kind string) {
	t.Helper()
	if e.State != state || e.GetVerdict().GetKind() != kind {
		t.Fatalf("execution is %s, verdict %v; want %s, %s\nstdout: %s\nstderr: %s", e.State, e.Verdict, state, kind, e.Stdout.GetText(), e.Stderr.GetText())
	}
}

func WantInOrder(t *testing.T, what, text string, parts ...string) {
	t.Helper()
	rest := text
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Errorf("%s\nhas no %q in its place:\n%s", what, part, text)
			return
		}
	}
}

// Succeed makes a call that must not fail.
func Succeed[Q, R any](t *testing.T, call func(context.Context, *connect.Request[Q]) (*connect.Response[R], error), req *Q) *R {
	t.Helper()
	res, err := call(context.Background(), connect.NewRequest(req))
	if err != nil {
		t.Fatalf("%T: %v", req, err)
	}
	return res.Msg
}

// Refuse makes a call that must fail for a reason, with some text.
func Refuse[Q, R any](t *testing.T, call func(context.Context, *connect.Request[Q]) (*connect.Response[R], error), req *Q, reason, text string) {
	t.Helper()
	if _, err := call(t.Context(), connect.NewRequest(req)); err == nil || problem.Of(err).GetReason() != reason || !strings.Contains(err.Error(), text) {
		t.Errorf("%T %v: got %v, want %s with %q", req, req, err, reason, text)
	}
}

func WantTexts(t *testing.T, got string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
}

func CallErr[Q, S any](call func(context.Context, *connect.Request[Q]) (*connect.Response[S], error), req *Q) error {
	_, err := call(context.Background(), connect.NewRequest(req))
	return err
}
