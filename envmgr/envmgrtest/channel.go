// Package envmgrtest has what tests of package managers share: the suite that each
// passes, and conda channels that a test writes. Only tests import it.
package envmgrtest

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"skerry.internal/internal/testkit/tooltest"
)

// RattlerDir is py-rattler where deploy/scripts/setup.sh puts it.
const RattlerDir = "/opt/skerry-tools/rattler"

// RequireRattler skips the test without py-rattler, or fails it where everything is
// required (SKERRY_REQUIRE_PROBES).
func RequireRattler(t testing.TB) {
	t.Helper()
	tooltest.Require(t, "rattler")
}

// Subdir is the platform that binary packages are for.
var Subdir = map[string]string{"amd64": "linux-64", "arm64": "linux-aarch64"}[runtime.GOARCH]

// Channel is a conda channel on loopback.
type Channel struct {
	// URL has an address that sandboxes don't take for their own.
	URL string

	mu    sync.Mutex
	files map[string][]byte         // by subdir/name
	index map[string]map[string]any // records, by the same
	held  map[string]*held
}

// held keeps the answers for one file back.
type held struct {
	once        sync.Once
	asked, open chan struct{}
}

// NewChannel serves an empty one until the test ends.
func NewChannel(t testing.TB) *Channel {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &Channel{URL: "http://" + l.Addr().String() + "/science", files: map[string][]byte{}, index: map[string]map[string]any{}, held: map[string]*held{}}
	server := &http.Server{Handler: c, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return c
}

// ServeHTTP implements http.Handler.
func (c *Channel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := strings.TrimPrefix(r.URL.Path, "/science/")
	if subdir, ok := strings.CutSuffix(path, "/repodata.json"); ok {
		_, _ = w.Write(c.repodata(subdir))
		return
	}
	c.mu.Lock()
	content, found := c.files[path]
	h := c.held[path]
	c.mu.Unlock()
	if h != nil {
		h.once.Do(func() { close(h.asked) })
		select {
		case <-h.open:
		case <-r.Context().Done():
		}
	}
	if !found {
		http.NotFound(w, r)
		return
	}
	_, _ = w.Write(content)
}

func (c *Channel) repodata(subdir string) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	packages := map[string]any{}
	for at, record := range c.index {
		if in, name, _ := strings.Cut(at, "/"); in == subdir {
			packages[name] = record
		}
	}
	b, err := json.Marshal(map[string]any{"info": map[string]string{"subdir": subdir}, "packages": map[string]any{}, "packages.conda": packages})
	if err != nil {
		panic(err)
	}
	return b
}

// Add puts packages into the channel.
func (c *Channel) Add(packages ...Package) {
	for _, p := range packages {
		record := p.record()
		archive := p.archive(record)
		record = maps.Clone(record)
		record["size"], record["sha256"] = len(archive), fmt.Sprintf("%x", sha256.Sum256(archive))
		c.mu.Lock()
		c.files[p.path()], c.index[p.path()] = archive, record
		c.mu.Unlock()
	}
}

// Cut leaves of a package's archive the first half.
func (c *Channel) Cut(p Package) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.files[p.path()] = c.files[p.path()][:len(c.files[p.path()])/2]
}

// Hold keeps a package's archive back until it is let go. asked is closed when it is
// fetched first.
func (c *Channel) Hold(p Package) (asked <-chan struct{}, letGo func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &held{asked: make(chan struct{}), open: make(chan struct{})}
	c.held[p.path()] = h
	return h.asked, func() { close(h.open) }
}

// MD5 returns the digest that `conda list --explicit --md5` prints for a package.
func (c *Channel) MD5(p Package) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Sprintf("%x", md5.Sum(c.files[p.path()]))
}
