package containers

import (
	"io"
	"net/http"
	"testing"

	"golang.org/x/net/websocket"

	v1 "skerry.internal/proto/skerry/v1"
)

func TestAttachOverAWebSocketHasNoStreamHeaders(t *testing.T) {
	inSite(t, func(s *site) {
		s.run()
		s.write("stdout", "earlier ")
		conn, err := s.docker.Transport.(*http.Transport).DialContext(s.t.Context(), "", "")
		s.must(err)
		defer conn.Close()
		config, err := websocket.NewConfig("ws://docker/containers/box/attach/ws?stream=1&logs=1&stdout=1&stderr=1", pipeURL)
		s.must(err)
		ws, err := websocket.NewClient(config, conn)
		s.must(err)
		s.write("stderr", "later")
		s.end(&v1.Verdict{Kind: v1.VerdictExited})
		got, err := io.ReadAll(ws)
		s.must(err)
		s.equal("the output", string(got), "earlier later")
	})
}
