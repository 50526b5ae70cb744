package imagestore

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestDockersFieldsForBuilds(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	upload := func(config string) (*skerryv1.Image, error) {
		layer := imagetest.Tar(t, imagetest.Text("file", 0o644, ""))
		config = fmt.Sprintf(`{"os":"linux","architecture":%q,"config":%s,"rootfs":{"diff_ids":[%q]}}`, runtime.GOARCH, config, digest.FromBytes(layer))
		return f.Upload(t.Context(), "ann", "base", bytes.NewReader(imagetest.Tar(t, imagetest.Text("config.json", 0o644, config),
			imagetest.Text("layer.tar", 0o644, string(layer)), imagetest.Text("manifest.json", 0o644, `[{"Config":"config.json","Layers":["layer.tar"]}]`))))
	}
	for config, want := range map[string]string{
		`{"Shell":["/bin/bash","-c"],"OnBuild":["RUN make"]}`: `["/bin/bash" "-c"] ["RUN make"]`,
		`{"Shell":"run","OnBuild":null}`:                      `["run"] []`,
		`{"Shell":7}`:                                         `[] []`,
	} {
		base, err := upload(config)
		must(t, err)
		base.Config.User = "app"
		_, err = f.Tag(t.Context(), "ann", &skerryv1.TagImageRequest{Image: base.Id, Name: "changed", Config: base.Config})
		must(t, err)
		f.restart()
		stored := f.use("ann", "changed", "test").Image.Config
		if got := fmt.Sprintf("%q %q", stored.Shell, stored.OnBuild); got != want {
			t.Errorf("%s: got %s, want %s", config, got, want)
		}
	}
	_, err := upload(`{"OnBuild":["` + strings.Repeat("a", maxConfigBytes) + `"]}`)
	f.wantProblem(err, problem.InvalidArgument, "256 KiB")
}
