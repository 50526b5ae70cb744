package templates

import (
	"strings"
	"testing"

	"github.com/distribution/reference"

	skerryv1 "skerry.internal/proto/skerry/v1"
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
		for _, image := range []string{n.image(tags[0]), n.image(build), n.record(build)} {
			if _, err := reference.ParseDockerRef(image); err != nil {
				t.Errorf("%q gives %q: %v", text, image, err)
			}
		}
	})
}

func FuzzLogFitsInALabel(f *testing.F) {
	for _, seed := range []string{"\n", "a\n", "\x00<\xff", strings.Repeat("\x01", 5000) + "\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var l buildLog
		for range 4000 {
			_, _ = l.Write(data)
		}
		before := l.entries(false)
		l.say("error", "last")
		config := &skerryv1.ImageConfig{}
		all := l.entries(true)
		setLabel(config, recordLabel, record{Log: all})
		if size := len(config.Labels[recordLabel]); size > 200<<10 || all[len(all)-1].Message != "last" || len(before) > 0 && all[len(before)-1] != before[len(before)-1] {
			t.Errorf("%d bytes in %d entries", size, len(all))
		}
	})
}

func TestIdleStartCommandIsDropped(t *testing.T) {
	for start, dropped := range map[string]bool{"/bin/bash": true, "sleep infinity": true, "sh -c 'sleep infinity'": true, "tail -f /dev/null": true,
		"bash start.sh": false, "redis-server": false, "sh -c 'nginx; sleep infinity'": false} {
		if got, _ := (recipe{Start: start, Ready: "sleep 20"}).commands(); (got == "") != dropped {
			t.Errorf("%q became %q", start, got)
		}
	}
}
