package sandbox

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// F42: files of a driver that come while the daemon runs are shown by the next
// sandbox.
//
//skerry:test slow
func TestPlacesMadeLater(t *testing.T) {
	h := openHost(t, nil)
	dir := filepath.Join(privateDir(t), "driver")
	file := filepath.Join(dir, "new")
	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(file, []byte("it came"), 0o644)); err != nil {
		t.Fatal(err)
	}
	shown := []Bind{{file, "/etc/driver/new.info"}, {dir, "/data/driver"}}
	if err := h.MakePlaces(shown[:1]); err != nil {
		t.Fatal(err)
	}
	if err := h.MakePlaces(shown); err != nil {
		t.Fatal(err)
	}
	made := h.places.root()
	exit, out, err := h.Try(t.Context(), Policy{Args: []string{"cat", "/etc/driver/new.info", "/data/driver/new"}, ReadOnly: shown}, probeTimeout)
	if err != nil || string(out) != "it cameit came" {
		t.Errorf("%v %+v %q", err, exit, out)
	}
	if err := h.MakePlaces(shown); err != nil || h.places.root() != made {
		t.Errorf("made again: %v", err)
	}
	if refused := (*PolicyError)(nil); !errors.As(h.MakePlaces([]Bind{{file, "/usr/none/such"}}), &refused) {
		t.Error("a place in a directory of the host's")
	}
}
