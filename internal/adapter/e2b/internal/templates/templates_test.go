package templates

import (
	"strings"
	"testing"
	"time"

	"github.com/distribution/reference"
	"github.com/google/uuid"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/proto/ids"
)

func FuzzTargetIsAnImageName(f *testing.F) {
	for _, seed := range []string{"app", "App:V1", "a--b_c.d:_", "a:b:c", "_a", "a:", strings.Repeat("a", 128) + ":" + strings.Repeat("b", 128)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, tags, err := parseTarget(text, nil)
		if err != nil {
			return
		}
		const build = "00000000-0000-0000-0000-000000000001"
		for _, image := range []string{n.image(tags[0]), n.image(build)} {
			if _, err := reference.ParseDockerRef(image); err != nil {
				t.Errorf("%q gives %q: %v", text, image, err)
			}
		}
	})
}

func TestBuildIDKeepsTheRecordsID(t *testing.T) {
	id := ids.New(buildrecord.IDKind, 7, time.Now()).String()
	if got := recordID(uuid.MustParse(buildID(id))); got != id {
		t.Errorf("%s became %s", id, got)
	}
}

func TestIdleStartCommandIsDropped(t *testing.T) {
	for start, dropped := range map[string]bool{"/bin/bash": true, "sleep infinity": true, "sh -c 'sleep infinity'": true, "tail -f /dev/null": true,
		"bash start.sh": false, "redis-server": false, "sh -c 'nginx; sleep infinity'": false} {
		if got, _ := (recipe{Start: start, Ready: "sleep 20"}).commands(); (got == "") != dropped {
			t.Errorf("%q became %q", start, got)
		}
	}
}
