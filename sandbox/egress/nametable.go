package egress

import (
	"errors"
	"fmt"
	"hash/crc32"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"skerry.internal/internal/linux/sandboxnet"
)

const (
	// namesFile, in an execution's directory, has lines "ADDRESS NAME". A later one replaces an earlier one.
	namesFile = "names"
	// maxNames limits one sandbox's table. The least recently used name then loses its address.
	maxNames = 4096
)

// nameTable has the addresses that stand for names in one sandbox. An address is derived from its
// name, so a name that a full disk kept out of the file gets the same one again, unless two collide.
type nameTable struct {
	path string

	mu        sync.Mutex
	byName    map[string]*mappedName
	byAddress map[netip.Addr]*mappedName
	clock     uint64
	lines     int
	closed    bool
}

type mappedName struct {
	name    string
	address netip.Addr
	used    uint64
}

func loadNames(dir string) *nameTable {
	t := &nameTable{path: filepath.Join(dir, namesFile), byName: map[string]*mappedName{}, byAddress: map[netip.Addr]*mappedName{}}
	data, _ := os.ReadFile(t.path) // there is none before the first query
	for line := range strings.Lines(string(data)) {
		t.lines++
		line, complete := strings.CutSuffix(line, "\n")
		text, name, _ := strings.Cut(line, " ")
		if address, err := netip.ParseAddr(text); err == nil && complete && validName(name) {
			t.put(&mappedName{name: name, address: address})
		}
	}
	return t
}

// name returns "" for an address that stands for none.
func (t *nameTable) name(address netip.Addr) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.byAddress[address]
	if m == nil {
		return ""
	}
	t.touch(m)
	return m.name
}

func (t *nameTable) has(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byName[name] != nil
}

// address gives a name one, unless it has one.
func (t *nameTable) address(name string) netip.Addr {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m := t.byName[name]; m != nil {
		t.touch(m)
		return m.address
	}
	if len(t.byName) >= maxNames {
		t.remove(t.oldest())
	}
	m := &mappedName{name: name, address: t.free(crc32.ChecksumIEEE([]byte(name)))}
	t.put(m)
	if !t.closed && t.save(m) != nil {
		t.lines = 2 * maxNames // the next name writes them all
	}
	return m.address
}

// free avoids the last bytes 0 and 255, which some programs refuse.
func (t *nameTable) free(n uint32) netip.Addr {
	for b := sandboxnet.Mapped.Addr().As4(); ; n++ {
		b[2], b[3] = byte(n>>8), byte(n)
		if address := netip.AddrFrom4(b); b[3] != 0 && b[3] != 255 && t.byAddress[address] == nil {
			return address
		}
	}
}

func (t *nameTable) touch(m *mappedName) {
	t.clock++
	m.used = t.clock
}

func (t *nameTable) put(m *mappedName) {
	t.remove(t.byName[m.name])
	t.remove(t.byAddress[m.address])
	t.byName[m.name], t.byAddress[m.address] = m, m
	t.touch(m)
}

func (t *nameTable) remove(m *mappedName) {
	if m != nil {
		delete(t.byName, m.name)
		delete(t.byAddress, m.address)
	}
}

func (t *nameTable) oldest() (oldest *mappedName) {
	for _, m := range t.byName {
		if oldest == nil || m.used < oldest.used {
			oldest = m
		}
	}
	return oldest
}

// save does not sync, because no sandbox survives a crash of the host.
func (t *nameTable) save(added *mappedName) error {
	t.lines++
	if t.lines > 2*maxNames {
		return t.rewrite()
	}
	f, err := os.OpenFile(t.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, added.address, added.name)
	return errors.Join(err, f.Close())
}

func (t *nameTable) rewrite() error {
	var data []byte
	for _, m := range t.byName {
		data = fmt.Appendln(data, m.address, m.name)
	}
	if err := os.WriteFile(t.path+".new", data, 0o600); err != nil {
		return err
	}
	t.lines = len(t.byName)
	return os.Rename(t.path+".new", t.path)
}

// close makes sure that nothing more is written to the directory.
func (t *nameTable) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
}
