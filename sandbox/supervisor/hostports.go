package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"os"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// HostPorts are the listeners through which an instance reaches its client. All calls can be repeated.
// The supervisor of an earlier release returns ErrFixedLink.
type HostPorts struct{ Instance Instance }

// Listen returns a listener at sandboxnet.HostAddress, or on the instance's loopback interface. The supervisor keeps a copy.
func (h HostPorts) Listen(ctx context.Context, at netip.AddrPort) (*os.File, error) {
	_, socket, err := h.ask(ctx, wire.HostListen+" "+at.String())
	if err == nil && socket == nil {
		err = errNoAnswer
	}
	return socket, err
}

// Close closes the supervisor's copy.
func (h HostPorts) Close(ctx context.Context, at netip.AddrPort) error {
	_, _, err := h.ask(ctx, wire.HostClose+" "+at.String())
	return err
}

// List returns the addresses of the listeners.
func (h HostPorts) List(ctx context.Context) ([]netip.AddrPort, error) {
	listeners, _, err := h.ask(ctx, wire.HostList)
	return listeners, err
}

// Knocks returns sandboxnet.HostLink.Knocks, or nil.
func (h HostPorts) Knocks(ctx context.Context) (*os.File, error) {
	_, socket, err := h.ask(ctx, wire.HostKnocks)
	return socket, err
}

// Attend is Handle.Attend for these listeners.
func (h HostPorts) Attend(ctx context.Context) (*outage.Presence, []outage.Request, error) {
	return h.Instance.Attend(ctx, outage.HostPort)
}

// AddName returns an error unless sandboxnet.HostName then leads to sandboxnet.HostAddress.
func (h HostPorts) AddName(ctx context.Context) error {
	return h.Instance.act(ctx, wire.ActionNameHost)
}

func (h HostPorts) ask(ctx context.Context, request string) (listeners []netip.AddrPort, socket *os.File, err error) {
	answer, fd, err := h.Instance.askForFile(ctx, wire.AskHostPorts+request)
	var reply wire.HostPortsReply
	switch {
	case err != nil:
		return nil, nil, notRunning(err)
	case fd >= 0:
		return nil, os.NewFile(uintptr(fd), "host port"), nil
	case json.Unmarshal(answer, &reply) != nil:
		return nil, nil, ErrFixedLink
	case reply.Error != "":
		return nil, nil, errors.New(reply.Error)
	}
	return reply.Listeners, nil, nil
}
