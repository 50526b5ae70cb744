package reverse

import (
	"maps"
	"net"
	"testing"

	"skerry.internal/internal/api/tunnel"
)

func TestPorts(t *testing.T) {
	for text, want := range map[string]string{
		"8000": "localhost:8000:8000", "9000:80": "localhost:9000:80", "gateway.example:1:2": "gateway.example:1:2", "[::1]:1:2": "[::1]:1:2",
		"2, 1,2": "localhost:1:1,localhost:2:2",
		"":       "", "0": "", "65536": "", "-1": "", "gateway.example:8000": "", ":1:2": "", "::1:1:2": "", "1:3,2:3": "", "8000/tcp": "",
	} {
		var p Ports
		if err := p.Set(text); (err != nil) != (want == "") || err == nil && p.String() != want {
			t.Errorf("%q: got %v, %v; want %q", text, p, err, want)
		}
	}
}

func FuzzPorts(f *testing.F) {
	f.Add("8000,[::1]:1:2,3:4")
	f.Fuzz(func(t *testing.T, text string) {
		var p, again Ports
		if p.Set(text) == nil && (again.Set(p.String()) != nil || !maps.Equal(p, again)) {
			t.Errorf("%q became %v, and then %v", text, p, again)
		}
	})
}

func TestOnlyNamedPortsOfServedInstancesAreDialed(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	go func() {
		for conn, err := server.Accept(); err == nil; conn, err = server.Accept() {
			conn.Close()
		}
	}()
	c := newClient(t.Context(), nil, Config{Ports: Ports{80: server.Addr().String()}})
	c.set("own", true)
	c.set("disconnected", true)
	c.set("disconnected", false)
	for f, dialed := range map[*tunnel.Frame]bool{
		{InstanceId: "own", Port: 80}: true, {InstanceId: "other", Port: 80}: false, {InstanceId: "disconnected", Port: 80}: false,
		{InstanceId: "own", Port: uint32(server.Addr().(*net.TCPAddr).Port)}: false,
	} {
		mux := tunnel.New(t.Context())
		(&link{c: c}).announced(mux, f)
		if got, err := mux.Next(); err != nil || len(got) != 1 || got[0].End != dialed || got[0].Abort == dialed {
			t.Errorf("%v: got %v, %v", f, got, err)
		}
	}
}
