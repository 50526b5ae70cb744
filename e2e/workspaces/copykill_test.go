package workspaces

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// killingProxy kills a client during its copy. It delivers the given fraction of a downloaded archive.
// An upload is killed after it is sent: before its commit if the fraction is small, and otherwise after it.
func (m *copyModel) killingProxy(fraction float64, kill func()) *httptest.Server {
	target, err := url.Parse(m.d.Ready.Endpoint)
	m.require(err == nil, "%v", err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		var download skerryv1.DownloadFileRequest
		isArchive := strings.HasSuffix(r.URL.Path, "/DownloadFile") && proto.Unmarshal(body[5:], &download) == nil && download.Archive
		switch {
		case isArchive:
			whole := httptest.NewRecorder()
			proxy.ServeHTTP(whole, r)
			w.Header().Set("Content-Type", whole.Header().Get("Content-Type"))
			w.Write(cutArchive(whole.Body.Bytes(), fraction))
			http.NewResponseController(w).Flush()
			time.Sleep(100 * time.Millisecond) // the client writes what it has; a kill at any earlier point is valid too
		case !strings.HasSuffix(r.URL.Path, "/UploadFile"):
			proxy.ServeHTTP(w, r)
			return
		case fraction > 0.3:
			proxy.ServeHTTP(httptest.NewRecorder(), r)
		}
		kill()
		<-r.Context().Done()
	}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	return server
}

// cutArchive returns the first message of a download's stream, and one with a fraction of the data.
func cutArchive(stream []byte, fraction float64) []byte {
	var header, data []byte
	for len(stream) > 0 && stream[0] == 0 { // the last envelope has a flag
		end := 5 + binary.BigEndian.Uint32(stream[1:])
		var message skerryv1.DownloadFileResponse
		_ = proto.Unmarshal(stream[5:end], &message)
		if header == nil {
			header = stream[:end:end]
		}
		data, stream = append(data, message.GetData()...), stream[end:]
	}
	const trailer = 1024
	data = data[:int(fraction*float64(len(data)-trailer))+trailer/2]
	message, _ := proto.Marshal(&skerryv1.DownloadFileResponse{Part: &skerryv1.DownloadFileResponse_Data{Data: data}})
	return append(binary.BigEndian.AppendUint32(append(header, 0), uint32(len(message))), message...)
}

// checkKilled requires that each path is as before, or as the whole copy would leave it. An entry whose type changes may be missing.
func (m *copyModel) checkKilled(c modelCopy) {
	for _, p := range pathsOf(c.source, c.dest, c.destAfter) {
		if got := c.destAfter[p]; got != c.dest[p] && (c.dest.isLeaf(p) || c.destAfter.isLeaf(p)) {
			want := c.expect(p).want
			m.require(within(p, c.top) && (got == want || got == "" && c.clash(p) != ""), "after a kill, %s is %q, want %q:\n%v", p, got, want, c)
		}
	}
}
