package toolkit

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func faulty(context.Context, Call, []byte) (Result, error) { panic("broken") }

func TestPanicIsPassedToTheRunner(t *testing.T) {
	w := &Worker{tools: map[string]handler{"faulty": faulty}, busy: 2, changed: make(chan struct{}, 1)}
	req := httptest.NewRequest(http.MethodPost, skerryv1connect.ToolServiceCallWorkerProcedure, strings.NewReader(`{"tool": "faulty"}`))
	req.Header.Set("Content-Type", "application/json")
	res := httptest.NewRecorder()
	w.handler().ServeHTTP(res, req)
	if report := res.Header().Get(toolspec.PanicHeader); !strings.HasPrefix(report, `"broken\n`) || !strings.Contains(report, "toolkit.faulty") {
		t.Errorf("status %d, report %s", res.Code, report)
	}
}
