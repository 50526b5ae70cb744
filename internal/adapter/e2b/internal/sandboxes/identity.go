package sandboxes

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// writeIdentity adds the files by which a program recognizes its sandbox, and the profile that keeps PATH.
// A build does not write the former, so that equal builds share all their layers.
func (s *Service) writeIdentity(ctx context.Context, in *skerryv1.Instance, t protocol.Template) error {
	if in.RootMode == "none" { // the host's system is read-only, and has no profile
		return nil
	}
	archive, err := pack([][2]string{
		{"/.e2b", fmt.Sprintf("ENV_ID=%s\nTEMPLATE_ID=%[1]s\nBUILD_ID=%s\n", t.ID, t.Build)},
		{"/run/e2b/"},
		{"/run/e2b/.E2B_SANDBOX", "true"},
		{"/run/e2b/.E2B_SANDBOX_ID", protocol.SandboxID(in.Id)},
		{"/run/e2b/.E2B_TEMPLATE_ID", t.ID},
		{"/etc/profile.d/"},
		{protocol.KeepPathFile, protocol.KeepPath},
	})
	if err != nil {
		return err
	}
	_, err = call(ctx, instanceio.FilesAPI(s.api.Connection()).WriteInstanceFile,
		&skerryv1.WriteInstanceFileRequest{InstanceId: in.Id, User: "root", Path: "/", Archive: true, Data: archive})
	return err
}

// pack makes a tar archive from pairs of a name and a content. A directory's name ends with a slash.
func pack(files [][2]string) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range files {
		h := &tar.Header{Name: f[0], Mode: 0o644, Size: int64(len(f[1])), ModTime: time.Now()}
		if strings.HasSuffix(h.Name, "/") {
			h.Mode = 0o755
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write([]byte(f[1])); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}
