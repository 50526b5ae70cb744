package streams

import (
	"bufio"
	"net"
	"net/http"

	"golang.org/x/net/websocket"
)

// ServeWebSocket is Hijack for a client that asks for a WebSocket. It responds to a bad handshake
// itself, and closes the connection when use returns.
func ServeWebSocket(w http.ResponseWriter, r *http.Request, use func(*Conn)) {
	websocket.Server{Handler: func(ws *websocket.Conn) {
		defer func() { _ = ws.Close() }()
		ws.PayloadType = websocket.BinaryFrame
		conn := &Conn{conn: ws, input: bufio.NewReader(ws)}
		conn.headRead.Do(func() {}) // such a client loses nothing
		use(conn)
	}}.ServeHTTP(hijacker{w}, r)
}

// hijacker finds the connection of a wrapped response.
type hijacker struct{ http.ResponseWriter }

func (h hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(h.ResponseWriter).Hijack()
}
