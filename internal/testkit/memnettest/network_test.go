package memnettest

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"golang.org/x/net/nettest"
)

func TestConnConforms(t *testing.T) {
	var network Network
	nettest.TestConn(t, func() (client, server net.Conn, stop func(), err error) {
		ln, err := network.Listen("127.0.0.1:0")
		if err != nil {
			return nil, nil, nil, err
		}
		defer func() { _ = ln.Close() }()
		client, err = network.Dial(t.Context(), "tcp", ln.Addr().String())
		if err != nil {
			return nil, nil, nil, err
		}
		server, err = ln.Accept()
		return client, server, func() { _, _ = client.Close(), server.Close() }, err
	})
}

func TestAddressHasOneListener(t *testing.T) {
	var network Network
	address := network.FreeAddress()
	ln, err := network.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := network.Listen(address); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("a second listener: %v", err)
	}
	_ = ln.Close()
	if _, err := network.Dial(t.Context(), "tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a dial after Close: %v", err)
	}
}
