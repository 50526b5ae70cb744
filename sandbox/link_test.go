package sandbox

import (
	"testing"

	"skerry.internal/internal/linux/sandboxnet"
)

// The router's listener leaves its port to the sandbox, and no other address has a route.
func conformRouter(t *testing.T, w *world) {
	policy := w.policy
	policy.Link = sandboxnet.Link{Routed: true, Ports: []uint16{8080}}
	w.expect(t, policy, `python3 - <<'END'
import errno, socket
own = socket.create_server(("0.0.0.0", 8080))
for to in ("198.19.0.1", 8080), ("198.19.0.1", 8081), ("172.27.83.2", 8080), ("192.0.2.1", 8080):
    print(errno.errorcode.get(socket.socket().connect_ex(to), "connected"))
END`, "connected\nECONNREFUSED\nconnected\nENETUNREACH\n")
}
