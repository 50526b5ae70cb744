package egress

import (
	"bufio"
	"bytes"
	"net/http"
	"strings"
)

const upgradeFields = "Connection: Upgrade\r\nUpgrade: websocket\r\n"

func (q *request) asksForWebSocket() bool {
	return q.method == http.MethodGet && q.length == 0 && strings.EqualFold(strings.Join(q.all("Upgrade"), ","), "websocket")
}

// switchProtocols carries a WebSocket if the server accepts it. Otherwise it returns false, and the
// response is still to be read.
func (x *exchange) switchProtocols(from, to *flowConn) bool {
	const accepted = "HTTP/1.1 101"
	server := bufferedConn{to.Conn, bufio.NewReader(to.Conn)}
	to.Conn = server
	_ = server.SetReadDeadline(to.f.deadline())
	if status, _ := server.r.Peek(len(accepted)); !bytes.Equal(status, []byte(accepted)) {
		return false
	}
	x.ended(join(from, to, func() error { return nil }))
	return true
}
