package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

func (d *draft) checkPorts() error {
	for port, bindings := range d.HostConfig.PortBindings {
		if port.Proto() != network.TCP {
			d.warn("Skerry publishes only TCP ports, not %s", port)
		}
		for _, binding := range bindings {
			if _, err := hostPorts(binding); err != nil {
				return err
			}
			if ip := binding.HostIP; ip.IsValid() && !ip.IsLoopback() {
				d.logOnly("Published ports open on 127.0.0.1, not on %s", ip)
			}
		}
	}
	return nil
}

func hostPorts(binding network.PortBinding) (network.PortRange, error) {
	ports, err := network.ParsePortRange(cmp.Or(binding.HostPort, "0"))
	if err != nil {
		return ports, invalid("PortBindings: %v", err)
	}
	return ports, nil
}

// wantedPorts includes the exposed ports, which have no binding unless all are published.
func wantedPorts(r *record) network.PortMap {
	wanted := network.PortMap{}
	if r.onHost() || r.cutOff() {
		return wanted
	}
	for port := range r.Config.ExposedPorts {
		wanted[port] = nil
		if r.HostConfig.PublishAllPorts {
			wanted[port] = []network.PortBinding{{}}
		}
	}
	return merged(wanted, r.HostConfig.PortBindings)
}

// ports maps the listeners of a container to its ports.
type ports map[*net.TCPListener]uint16

// openPorts also returns the bindings that it chose. The caller closes the result, also after an error.
func openPorts(wanted network.PortMap) (ports, network.PortMap, error) {
	open, bound := ports{}, network.PortMap{}
	for port, bindings := range wanted {
		bound[port] = nil
		for _, binding := range bindings {
			if port.Proto() != network.TCP {
				break
			}
			l, err := listen(binding)
			if err != nil {
				return open, nil, fmt.Errorf("port is already allocated, or needs root: %w; publish it on another one", err)
			}
			address, _ := netip.ParseAddrPort(l.Addr().String())
			open[l], bound[port] = port.Num(), append(bound[port], network.PortBinding{HostIP: address.Addr(), HostPort: fmt.Sprint(address.Port())})
		}
	}
	return open, bound, nil
}

func listen(binding network.PortBinding) (l *net.TCPListener, err error) {
	if !binding.HostIP.IsLoopback() {
		binding.HostIP = loopback
	}
	candidates, _ := hostPorts(binding) // checkPorts has accepted it
	for port := int(candidates.Start()); l == nil && port <= int(candidates.End()); port++ {
		l, err = net.ListenTCP("tcp", &net.TCPAddr{IP: binding.HostIP.AsSlice(), Port: port})
	}
	return l, err
}

// servePorts needs busy.
func (b *box) servePorts(instance string) {
	b.endForwards()
	if len(b.ports) == 0 {
		return
	}
	ctx, cancel := context.WithCancel(b.ctx)
	b.endForwards = cancel
	b.ports.serve(ctx, b.t.cfg.Cluster, instance)
}

// serve forwards connections until close.
func (p ports) serve(ctx context.Context, c *protocol.Cluster, instance string) {
	for l, port := range p {
		go func() {
			for {
				conn, err := l.AcceptTCP()
				if err == nil {
					go func() { _ = instanceio.Forward(ctx, c.API.Executions, instance, uint32(port), conn) }() // it resets the connection
				} else if errors.Is(err, net.ErrClosed) || !pause.For(ctx, retryPause) {
					return
				}
			}
		}()
	}
}

func (p ports) close() {
	for l := range p {
		_ = l.Close()
	}
}

// reopenPorts publishes the ports that an earlier listener had, and keeps trying during that run.
func (l lifecycle) reopenPorts(during *record) error {
	b := l.b
	b.busy.Lock()
	defer b.busy.Unlock()
	if r := b.get(); r.ends > during.ends || !maps.EqualFunc(r.Ports, during.Ports, slices.Equal) {
		return nil
	}
	open, _, err := openPorts(during.Ports)
	if err != nil {
		open.close()
		time.AfterFunc(retryPause, func() { _ = l.reopenPorts(during) })
		return err
	}
	b.ports = open
	b.servePorts(during.Instance)
	return nil
}
