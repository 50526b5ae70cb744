package layer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/internal/linux/hostprobe"
)

func TestOnlyAMissingFeatureChangesTheMode(t *testing.T) {
	const denied = `echo '{"Error":{"Text":"denied","Errno":1}}' >&2; exit`
	for name, c := range map[string]struct {
		request, failure string
		want             Method // "": the probe is inconclusive
	}{
		"no overlay":         {string(Overlay), denied, Copy},
		"killed":             {string(Overlay), "kill -KILL $$", ""},
		"killed once":        {string(Overlay), `mkdir "$0.once" 2>/dev/null && kill -KILL $$`, Overlay},
		"no memory":          {string(Overlay), `echo '{"Error":{"Text":"failed","Errno":12}}' >&2; exit`, ""},
		"no reflinks":        {string(Reflink), denied, Overlay},
		"killed at reflinks": {string(Reflink), "kill -KILL $$", ""},
	} {
		t.Run(name, func(t *testing.T) {
			shim := filepath.Join(t.TempDir(), "shim")
			script := fmt.Sprintf(`#!/bin/sh
case "$2" in
*'"%s"'*) rm -rf "$0.d"/*/*;;
*'"probe"'*'"%s"'* | *'"probe"'*'"%s"'*) %s;;
*'"probe"'*'"%s"'*) %s;;
esac
echo {} >&2
`, opEmpty, FUSE, Metacopy, denied, c.request, c.failure)
			must(t, os.WriteFile(shim, []byte(script), 0o755))
			must(t, os.Mkdir(shim+".d", 0o755))
			h, err := Probe(t.Context(), Options{Shim: shim, Dir: shim + ".d", FirstID: testFirstID})
			if h.Method != c.want || errors.Is(err, hostprobe.ErrInconclusive) != (c.want == "") {
				t.Errorf("%+v, %v", h, err)
			}
		})
	}
}
