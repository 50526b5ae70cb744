package streams

import (
	"bytes"
	"cmp"
	"net/http"
	"strings"

	"skerry.internal/internal/adapter/docker/internal/protocol"
)

// Keys finds the sequence that detaches a client. The zero value has none.
type Keys struct{ sequence, held []byte }

// ParseKeys reads a list such as "ctrl-a,d". Only a terminal has detach keys.
func ParseKeys(text string, terminal bool) (k Keys, _ error) {
	if !terminal {
		return k, nil
	}
	for key := range strings.SplitSeq(cmp.Or(text, "ctrl-p,ctrl-q"), ",") {
		name := strings.TrimPrefix(key, "ctrl-")
		switch code := strings.Index(`@abcdefghijklmnopqrstuvwxyz[\]^_`, name); {
		case len(key) == 1:
			k.sequence = append(k.sequence, key[0])
		case len(name) == 1 && code >= 0:
			k.sequence = append(k.sequence, byte(code))
		default:
			return k, protocol.Errorf(http.StatusBadRequest, "Invalid detach keys (%.64s); use a list such as ctrl-a,d", text)
		}
	}
	return k, nil
}

// scan returns the input for the process. It holds back what may be the start of the sequence.
func (k *Keys) scan(input []byte) (data []byte, detached bool) {
	if len(k.sequence) == 0 {
		return input, false
	}
	data, _, detached = bytes.Cut(append(k.held, input...), k.sequence)
	end := max(len(data)-len(k.sequence), 0)
	for end < len(data) && (detached || !bytes.HasPrefix(k.sequence, data[end:])) {
		end++
	}
	k.held = data[end:]
	return data[:end], detached
}
