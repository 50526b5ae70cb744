package client_test

import (
	"crypto/tls"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// refusal does not fit in the buffer with which net/http reads a response's header, so it needs another read.
var refusal = strings.Repeat("no ", 3000)

// refuseAndReset responds without reading the request's body, and resets the connection, as a proxy may.
func refuseAndReset(w http.ResponseWriter, r *http.Request) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(err)
	}
	status, body := http.StatusBadRequest, fmt.Sprintf(`{"code":"invalid_argument","message":%q}`, refusal)
	contentType := "application/json"
	if r.ContentLength < 0 {
		end := `{"error":` + body + `}`
		const endOfStream = 2
		status, body = http.StatusOK, string(binary.BigEndian.AppendUint32([]byte{endOfStream}, uint32(len(end))))+end
		contentType = r.Header.Get("Content-Type")
	}
	fmt.Fprintf(conn, "HTTP/1.1 %d \r\nContent-Type: %s\r\nTransfer-Encoding: chunked\r\n\r\n", status, contentType)
	fmt.Fprintf(conn, "%x\r\n%s\r\n0\r\n\r\n", len(body), body)
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	_ = conn.(*net.TCPConn).SetLinger(0)
	conn.Close()
}

// sendUntilRefused has endless data, so it returns only if the refusal also stops the upload.
func sendUntilRefused[Req, Res any](stream *connect.ClientStreamForClient[Req, Res], part *Req) error {
	for stream.Send(part) == nil {
		continue
	}
	_, err := stream.CloseAndReceive()
	return err
}

func TestAnEarlyRefusalOutlastsItsConnection(t *testing.T) {
	data := make([]byte, 64<<10)
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			server := httptest.NewUnstartedServer(http.HandlerFunc(refuseAndReset))
			defer server.Close()
			cfg := client.Config{Token: "token"}
			if scheme == "https" {
				server.StartTLS()
				cfg.CAFile = filepath.Join(t.TempDir(), "ca.crt")
				if err := os.WriteFile(cfg.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
					t.Fatal(err)
				}
			} else {
				server.Start()
			}
			cfg.Endpoint = server.URL
			c, err := client.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_, unary := c.Files.WriteFile(t.Context(), connect.NewRequest(&skerryv1.WriteFileRequest{Path: strings.Repeat("x", 16<<20)}))
			for name, err := range map[string]error{
				"file":          sendUntilRefused(c.Files.UploadFile(t.Context()), &skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Data{Data: data}}),
				"image":         sendUntilRefused(c.Images.UploadImage(t.Context()), &skerryv1.UploadImageRequest{Data: data}),
				"instance file": sendUntilRefused(c.InstanceFiles.UploadInstanceFile(t.Context()), &skerryv1.UploadInstanceFileRequest{Data: data}),
				"snapshot":      sendUntilRefused(c.Cluster.RestoreSnapshot(t.Context()), &skerryv1.RestoreSnapshotRequest{Part: &skerryv1.RestoreSnapshotRequest_Data{Data: data}}),
				"large message": unary,
			} {
				if connect.CodeOf(err) != connect.CodeInvalidArgument || !strings.Contains(err.Error(), refusal) {
					t.Errorf("%s: got %.200v, want the refusal", name, err)
				}
			}
		})
	}
}
