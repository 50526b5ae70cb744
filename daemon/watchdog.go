package daemon

import (
	"context"
	"net"
	"os"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
)

// probesPerPeriod lets several probes be slow before the watchdog fires.
const probesPerPeriod = 10

// notifier is what systemd passed in the environment.
type notifier struct {
	socket   string
	watchdog time.Duration // 0: disabled
}

// takeNotifier removes systemd's variables, so that no child process inherits them.
func takeNotifier() notifier {
	n := notifier{socket: os.Getenv("NOTIFY_SOCKET")}
	_ = os.Unsetenv("NOTIFY_SOCKET")
	n.watchdog, _ = systemd.SdWatchdogEnabled(true) // a malformed value disables it
	return n
}

func (p *Process) notify(state string) {
	if p.systemd.socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", p.systemd.socket)
	if err == nil {
		defer func() { _ = conn.Close() }()
		_, err = conn.Write([]byte(state))
	}
	if err != nil {
		p.Logger.Warn("cannot notify systemd", "error", err)
	}
}

// feedWatchdog notifies systemd after each completed probe, so a probe that hangs
// lets the watchdog expire.
func (p *Process) feedWatchdog(ctx context.Context) {
	if p.systemd.watchdog == 0 {
		return
	}
	for {
		p.service.Probe(ctx)
		if ctx.Err() != nil {
			return
		}
		p.notify("WATCHDOG=1")
		select {
		case <-ctx.Done():
			return
		case <-time.After(p.systemd.watchdog / probesPerPeriod):
		}
	}
}
