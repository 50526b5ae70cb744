package mcp

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/internal/telemetry/panics"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func faultyRead(*skerryv1.ReadFileRequest) (*skerryv1.ReadFileResponse, error) { panic("broken") }

func TestPanicsAreLoggedAndCounted(t *testing.T) {
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))
	s := connected(t, &fake{t: t, read: faultyRead}, Config{Logger: logger}, nil)
	before := panics.Total()
	if got := s.call("read_file", `{"path": "a"}`); !got.isError || !strings.Contains(got.text[0], "bug in Skerry") {
		t.Errorf("tool: %+v", got)
	}
	if _, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "skerry://files/a"}); err == nil || !strings.Contains(err.Error(), "bug in Skerry") {
		t.Errorf("resource: %v", err)
	}
	if n := panics.Total() - before; n != 2 {
		t.Errorf("counted %d panics, want 2", n)
	}
	for _, want := range []string{`where="tool read_file" panic=broken`, `where="MCP resources/read" panic=broken`, "mcp.faultyRead"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("no %s in %s", want, &log)
		}
	}
}
