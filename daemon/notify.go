package daemon

import (
	"fmt"

	systemd "github.com/coreos/go-systemd/v22/daemon"
)

// NotifyReady tells systemd, if it asked for that, that the daemon's start is
// over. The processes that the daemon starts do not learn of the socket.
func NotifyReady() error {
	if _, err := systemd.SdNotify(true, systemd.SdNotifyReady); err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	return nil
}
