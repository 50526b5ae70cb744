package client

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"strings"

	"skerry.internal/internal/base/clientfile"
	"skerry.internal/internal/base/rendezvous"
)

// replaceableBy reports whether s needs no backup: next has its token for the same
// cluster, or skerry up or skerry dev wrote it.
func (s savedContext) replaceableBy(next savedContext) bool {
	if s.Token == next.Token && (s.Endpoint == next.Endpoint || s.Dir != "" && next.Dir != "") {
		return true
	}
	address, plain := strings.CutPrefix(s.Endpoint, "http://")
	dev, _ := netip.ParseAddrPort(address) // the zero value is not a loopback address
	return plain && dev.Addr().IsLoopback() || s.AdminMark == rendezvous.MarkAdmin(s.Token)
}

// backUp copies a context file byte for byte, unless it is missing or empty. It overwrites no other backup.
func backUp(path string) error {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if blank(string(text)) {
		return nil
	}
	previous := path + clientfile.PreviousSuffix
	if earlier, err := os.ReadFile(previous); !errors.Is(err, fs.ErrNotExist) && !bytes.Equal(earlier, text) {
		if err := os.Rename(previous, unusedName(previous)); err != nil {
			return err
		}
	}
	return clientfile.WriteSecret(previous, func(w io.Writer) error { _, err := w.Write(text); return err })
}

func unusedName(path string) string {
	for n := 1; ; n++ {
		name := fmt.Sprintf("%s.%d", path, n)
		if _, err := os.Lstat(name); err != nil {
			return name
		}
	}
}
