package workspaces

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestUploadThatCannotFitIsRefusedBeforeItIsSent(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_LIMITS_UPLOAD_BYTES=4GiB", "SKERRY_RUNNERD_LIMITS_WORKSPACE_BYTES=1MiB")
	c, token := d.Agent("ann")
	for hint, want := range map[uint64]string{1 << 63: "limits.upload_bytes", 1<<20 + 1: "limits.workspace_bytes", 1 << 20: ""} {
		stream := c.Files.UploadFile(t.Context())
		_ = stream.Send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Header{Header: &skerryv1.UploadHeader{Path: "f", SizeHint: hint}}})
		if _, err := stream.CloseAndReceive(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("a hint of %d without data: %v, want %q", hint, err, want)
		}
	}
	sparse := filepath.Join(t.TempDir(), "huge")
	devtest.WriteFile(t, sparse, "")
	for size, want := range map[int64]string{70 << 30: "over the limit of 4 GiB a file (limits.upload_bytes)", 3 << 30: "over the limit of 1 MiB (limits.workspace_bytes): the workspace would hold 3 GiB"} {
		if err := os.Truncate(sparse, size); err != nil {
			t.Fatal(err)
		}
		if out := d.CommandAs(token, "file", "put", sparse); !strings.Contains(out, want) {
			t.Errorf("%d bytes: %s", size, out)
		}
	}
}
