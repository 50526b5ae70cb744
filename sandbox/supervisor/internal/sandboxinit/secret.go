package sandboxinit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// receiveSecrets is init's side: n messages follow the configuration.
func receiveSecrets(control, n int) error {
	if n == 0 {
		return nil
	}
	buf := make([]byte, wire.MaxSecretBytes+wire.MaxControlMsg)
	for range n {
		size, err := read(control, buf)
		if err != nil {
			return fmt.Errorf("read secret: %w", err)
		}
		if err := applySecret(buf[:size]); err != nil {
			return err
		}
	}
	clear(buf)
	return nil
}

// receiveLateSecrets writes a prepared sandbox's secret files while its leader waits.
// It confirms each one, and shuts the socket down if it fails.
func receiveLateSecrets(socket int) {
	for {
		if receiveSecrets(socket, 1) != nil || wire.Send(socket, []byte{wire.MsgGo}) != nil {
			_ = unix.Shutdown(socket, unix.SHUT_RDWR) // the leader has it open too
			return
		}
	}
}

var errSecretMessage = errors.New("secret: not a message of one")

func applySecret(b []byte) error {
	if len(b) < 4 || b[0] != wire.MsgSecret {
		return errSecretMessage
	}
	length := int(binary.LittleEndian.Uint16(b[2:]))
	if len(b) < 4+length {
		return errSecretMessage
	}
	name, value := string(b[4:4+length]), b[4+length:]
	if b[1] == 'E' {
		return os.Setenv(name, string(value)) // the leader gets init's environment
	}
	return writeSecret(name, value)
}

func writeSecret(path string, value []byte) error {
	if err := inDirOf(path, 0o700, func(dir int, base string) error { return writeNew(dir, base, value, 0o400) }); err != nil {
		return fmt.Errorf("secret: write %s: %w", path, err)
	}
	return nil
}
