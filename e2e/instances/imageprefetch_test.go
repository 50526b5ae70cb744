package instances

import (
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
)

func TestPullOfAListResumes(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, false)
	a := devtest.NewApartWith(t, "", registry.Config(), "a")
	push := func(name, version string) string {
		return registry.Push(t, name, imagetest.Image{}.With(t, imagetest.Text("version", 0o644, version)))
	}
	late, early := registry.Host+"/late:1", push("early:1", "1")
	list := devtest.WriteFile(t, filepath.Join(t.TempDir(), "images.txt"), late+"\r\n"+early+"\r\n")
	pull := func(flag string, succeeds bool, parts ...string) {
		t.Helper()
		out, err := a.Operate("image", "pull", "--parallel", "1", "--file", list, flag)
		if succeeds != (err == nil) {
			t.Errorf("%s: %v\n%s", flag, err, out)
		}
		devtest.WantInOrder(t, flag, out, parts...)
	}
	pull("--runner=typo", false, "typo", "2 of 2 images")
	pull("--pool=typo", false, "typo", "2 of 2 images")
	pull("--runner=a", false, late+": failed", early+": pulled", late, "NOT_FOUND", "1 of 2 images")
	push("late:1", "2")
	pull("--runner=a", true, late+": pulled", early+": already stored")
	push("early:1", "3")
	pull("--refresh", true, early+": pulled")
	registry.Stop()
	pull("--refresh=false", true, late+": already stored", early+": already stored")
}
