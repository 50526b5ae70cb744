package imagestore

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"skerry.internal/internal/base/atomicfile"
)

const (
	usageFile = "usage.jsonl"
	// spareUsageLines is how many lines the log may have beyond two for each image.
	spareUsageLines = 1000
)

// usageLog stores how the images were used, so that a restart does not change what is evicted.
// That state changes with each use and concerns only this runner, so it is not in the images' records.
//
// Each change appends a line, and the last line wins. Appends are not synced: they outlast the daemon,
// but the host's crash can lose the latest. An image without a line has the state in its record.
type usageLog struct {
	path string
	log  *slog.Logger

	mu sync.Mutex
	// built has, by userKey, when the image that the agent deleted last was built. Steps that were last used
	// earlier have been idle for that image's whole life.
	built map[string]time.Time
	lines int
	// incomplete is set if a write has failed, for example on a full disk. The next compaction repairs that.
	incomplete bool
}

// usageLine has either the state of one owner's image, or an entry of usageLog.built.
type usageLine struct {
	// Owner is a userKey.
	Owner string    `json:"owner"`
	Built time.Time `json:"built,omitzero"`

	Image string `json:"image,omitempty"`
	// Use is the ID of the image's use. The other fields are that use's.
	Use       uint64 `json:"use,omitempty"`
	Used      int64  `json:"used,omitempty"`
	Ended     bool   `json:"ended,omitempty"`
	Discarded bool   `json:"discarded,omitempty"`
	Shared    bool   `json:"shared,omitempty"`
}

func usageOf(img *image) usageLine {
	u := img.used
	return usageLine{Owner: userKey(img.Agent), Image: img.id, Use: u.id,
		Used: u.Load(), Ended: u.ended.Load(), Discarded: u.discarded.Load(), Shared: u.shared.Load()}
}

func (line usageLine) applyTo(u *use) {
	u.Store(line.Used)
	u.ended.Store(line.Ended)
	u.discarded.Store(line.Discarded)
	u.shared.Store(line.Shared)
}

// encoded starts with the newline, so that a torn line does not damage the next.
func (line usageLine) encoded() []byte {
	data, _ := json.Marshal(line) // each field can be encoded
	return append([]byte{'\n'}, data...)
}

func newUsageLog(dir string, log *slog.Logger) *usageLog {
	return &usageLog{path: filepath.Join(dir, usageFile), log: log, built: map[string]time.Time{}}
}

// restore gives the images their logged state. Nothing else may use them or the log yet.
func (l *usageLog) restore(images []*image) {
	data, err := os.ReadFile(l.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.log.Warn("the recent use of images is unknown", "err", err)
	}
	type ownedImage struct{ owner, id string }
	byImage := map[ownedImage]*use{}
	byID := map[uint64]*use{}
	for text := range bytes.Lines(data) {
		l.lines++
		var line usageLine
		if json.Unmarshal(text, &line) != nil {
			continue // a torn line
		}
		if line.Image == "" {
			l.built[line.Owner] = line.Built
			continue
		}
		if byID[line.Use] == nil {
			byID[line.Use] = &use{id: line.Use}
		}
		line.applyTo(byID[line.Use])
		byImage[ownedImage{line.Owner, line.Image}] = byID[line.Use]
	}
	for _, img := range images {
		// A record is newer than the log if the image was stored again, and that line was lost.
		logged := byImage[ownedImage{userKey(img.Agent), img.id}]
		if logged != nil && logged.Load() >= img.used.Load() {
			img.used = logged
		}
	}
}

// save must follow each change of img.used.
func (l *usageLog) save(img *image) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(usageOf(img))
}

func (l *usageLog) setBuilt(agent string, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.built[userKey(agent)] = at
	l.add(usageLine{Owner: userKey(agent), Built: at})
}

// lastBuilt returns when the image that an agent deleted last was built, or the zero time.
func (l *usageLog) lastBuilt(agent string) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.built[userKey(agent)]
}

// add appends a line. The caller holds mu.
func (l *usageLog) add(line usageLine) {
	l.lines++
	err := appendFile(l.path, line.encoded())
	if err != nil && !l.incomplete {
		l.incomplete = true
		l.log.Warn("the recent use of images is not stored yet", "err", err)
	}
}

func appendFile(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Close())
}

// compact rewrites a log that is long or incomplete. No image may be added meanwhile.
func (l *usageLog) compact(images []*image) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.incomplete && l.lines <= 2*len(images)+spareUsageLines {
		return nil
	}
	var data []byte
	built := map[string]time.Time{} // only of agents that still have images
	for _, img := range images {
		line := usageOf(img)
		data = append(data, line.encoded()...)
		if at, found := l.built[line.Owner]; found {
			built[line.Owner] = at
		}
	}
	for owner, at := range built {
		data = append(data, usageLine{Owner: owner, Built: at}.encoded()...)
	}
	if err := atomicfile.Write(l.path, data, 0o600); err != nil {
		return err
	}
	l.built = built
	l.lines = len(images) + len(built)
	l.incomplete = false
	return nil
}

func (c *catalog) compactUsage() error {
	c.writing.Lock()
	defer c.writing.Unlock()
	return c.usage.compact(c.all())
}
