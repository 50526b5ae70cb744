package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// ErrFixedLink is returned for an instance whose supervisor is from an earlier release.
var ErrFixedLink = errors.New("the supervisor cannot change the network")

// Attend waits for the sandbox to start, and ends the supervisor's service in place of the daemon.
// kind is outage.Proxy, Lease or HostPort. The result is nil if the sandbox has ended, or its supervisor is too old.
func (h *Handle) Attend(ctx context.Context, kind outage.Kind) (p *outage.Presence, waiting []outage.Request, err error) {
	request := wire.AskAttend
	switch kind {
	case outage.Lease:
		request = wire.AskAttendLeases
	case outage.HostPort:
		request = wire.AskHostPorts + wire.HostAttend
	}
	err = Instance{h}.AwaitStart(ctx)
	for err == nil {
		if p, waiting, err = h.attend(ctx, request); !cutOff(err) && !errors.Is(err, io.EOF) {
			break
		}
		err = ctx.Err() // a busy daemon was too slow for the shim
	}
	if errors.Is(err, outage.ErrUnsupported) || errors.Is(notRunning(err), ErrNotRunning) {
		return nil, nil, nil
	}
	return p, waiting, err
}

func (h *Handle) attend(ctx context.Context, request string) (*outage.Presence, []outage.Request, error) {
	fd, err := h.dialShim()
	if err != nil {
		return nil, nil, err
	}
	if err := errors.Join(wire.Send(fd, []byte(request)), unix.SetNonblock(fd, true)); err != nil {
		unix.Close(fd)
		return nil, nil, err
	}
	conn := os.NewFile(uintptr(fd), "shim")
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	return outage.Attend(conn)
}

// CheckRelink returns ErrFixedLink if Relink would.
func (in Instance) CheckRelink(ctx context.Context) error {
	answer, err := in.ask(ctx, wire.AskLink)
	if err == nil && string(answer) != wire.SaidOK {
		return ErrFixedLink
	}
	return notRunning(err)
}

// Relink replaces Spec.Link, and reports whether RouterSockets has changed. hosts replace Entry.Hosts.
// resolvConf applies if the link is routed. It can be repeated.
func (in Instance) Relink(ctx context.Context, link sandboxnet.Link, resolvConf string, hosts []string) (newSockets bool, err error) {
	reply, err := in.sendLink(ctx, link)
	if err != nil {
		return false, notRunning(err)
	}
	if reply.Error != "" {
		return reply.NewSockets, errors.New(reply.Error)
	}
	args := append([]string{"", ""}, hosts...)
	if link.Member.Number != 0 {
		args[0] = wire.InGroup
	}
	if link.Routed {
		args[1] = resolvConf
	}
	_, err = in.Run(ctx, Command{Action: wire.ActionNetwork, Args: args}, unix.Stdin, unix.Stdin, unix.Stdin)
	return reply.NewSockets, err
}

func (in Instance) sendLink(ctx context.Context, link sandboxnet.Link) (reply wire.LinkReply, err error) {
	var files []int
	if link.Member.Dir != "" {
		dir, err := os.Open(link.Member.Dir)
		if err != nil {
			return reply, err
		}
		defer dir.Close()
		files = append(files, int(dir.Fd()))
	}
	encoded, err := json.Marshal(link)
	if err != nil {
		return reply, err
	}
	fd, err := in.dialShim()
	if err != nil {
		return reply, err
	}
	conn := os.NewFile(uintptr(fd), "shim")
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { shutDown(conn) })()
	answer, err := exchange(fd, []byte(wire.AskLink))
	if err != nil {
		return reply, err
	}
	if string(answer) != wire.SaidOK {
		return reply, ErrFixedLink
	}
	if answer, err = exchange(fd, encoded, files...); err != nil {
		return reply, err
	}
	err = json.Unmarshal(answer, &reply)
	return reply, err
}

func exchange(fd int, request []byte, files ...int) ([]byte, error) {
	if err := wire.Send(fd, request, files...); err != nil {
		return nil, err
	}
	buf := make([]byte, wire.MaxControlMsg)
	n, _, _, err := wire.Receive(fd, buf, 0)
	if err == nil && n == 0 {
		err = io.ErrUnexpectedEOF
	}
	return buf[:n], err
}
