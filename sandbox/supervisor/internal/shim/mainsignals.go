package shim

import (
	"bytes"
	"encoding/json"
	"syscall"
	"time"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// mainSignals signals and stops a main process, in either of its modes.
type mainSignals struct{ p *process }

func (m mainSignals) terminate() {
	p := m.p
	if p.leader == 0 {
		p.kill()
		return
	}
	// After a failure of these, the kill still follows.
	_ = wire.Send(p.child.control, []byte{wire.MsgStopping})
	_ = m.signal(p.spec.Main.Signal)
	p.killAt = earliest(p.killAt, time.Now().Add(p.spec.Main.Timeout))
}

func (m mainSignals) signal(signal syscall.Signal) error {
	return wire.Send(m.p.child.control, []byte{wire.MsgSignal + byte(signal)})
}

func (m mainSignals) serve(request []byte) (reply []byte, handled bool) {
	onlySignal := bytes.HasPrefix(request, []byte(wire.AskSignal))
	if !onlySignal && !bytes.HasPrefix(request, []byte(wire.AskStopWith)) {
		return nil, false
	}
	_, body, _ := bytes.Cut(request, []byte(" "))
	var stop wire.MainStop
	var response wire.ConnectReply
	switch {
	case json.Unmarshal(body, &stop) != nil:
		response.Refusal = wire.RefusedMalformed
	case !onlySignal:
		m.stopWith(stop)
	case m.p.leader == 0 || m.signal(stop.Signal) != nil:
		response.Refusal = wire.RefusedNotRunning
	}
	return encode(response), true
}

func (m mainSignals) stopWith(stop wire.MainStop) {
	before := *m.p.spec.Main
	m.p.spec.Main = &stop
	if m.p.out.cause == "" {
		return
	}
	stop.Planned = before.Planned
	if stop != before {
		m.p.mode.terminate()
	}
}
