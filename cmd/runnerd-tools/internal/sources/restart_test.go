package sources

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"testing"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/testkit/tooltest"
)

// Both servers accept connections on descriptor 3.
const (
	pythonServer = `
import socket, uvicorn
from mcp.server.fastmcp import FastMCP
server = FastMCP("restarting", log_level="ERROR")
@server.tool()
def echo(message: str) -> str:
    return "Echo: " + message
uvicorn.Server(uvicorn.Config(server.streamable_http_app(), log_level="error")).run([socket.socket(fileno=3)])
`
	nodeServer = `
const net = require("net"), listen = net.Server.prototype.listen;
net.Server.prototype.listen = function () { return listen.call(this, {fd: 3}); };
import("/opt/skerry-tools/clients/node_modules/@modelcontextprotocol/server-everything/dist/transports/streamableHttp.js");
`
)

// Python's SDK denies a lost session with 404, and the reference server with 400. Both add a JSON-RPC error.
//
//skerry:test needs=clients,mcp1
func TestOfficialServersRestart(t *testing.T) {
	for name, c := range map[string]struct {
		tool    string
		command []string
	}{
		"Python 1.x": {"mcp1", []string{"/opt/skerry-tools/mcp1/bin/python", "-c", pythonServer}},
		"TypeScript": {"clients", []string{"node", "-e", nodeServer}},
	} {
		t.Run(name, func(t *testing.T) {
			tooltest.Require(t, c.tool)
			listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			socket, err := listener.File()
			if err != nil {
				t.Fatal(err)
			}
			defer socket.Close()
			s := open(t, toolspec.Source{Service: toolspec.Service{URL: "http://" + listener.Addr().String() + "/mcp"}},
				outbound.Client{Transport: &http.Transport{DisableKeepAlives: true}})
			for range 2 {
				server := exec.CommandContext(t.Context(), c.command[0], c.command[1:]...)
				server.ExtraFiles, server.Stderr = []*os.File{socket}, t.Output()
				if err := server.Start(); err != nil {
					t.Fatal(err)
				}
				expect(t, s, "echo", `{"message":"hello"}`, "Echo: hello")
				_ = server.Process.Kill()
				_ = server.Wait() // it reports the signal
			}
		})
	}
}
