package files

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// listed is an instance that lists what no file system would. e2e/docker tests real ones.
type listed struct {
	skerryv1connect.InstanceFileServiceClient
	entries []*skerryv1.InstanceFile
	calls   int
}

func (l *listed) ListInstanceFiles(context.Context, *connect.Request[skerryv1.ListInstanceFilesRequest]) (*connect.Response[skerryv1.ListInstanceFilesResponse], error) {
	l.calls++
	return connect.NewResponse(&skerryv1.ListInstanceFilesResponse{File: &skerryv1.InstanceFile{Type: instanceio.Directory}, Entries: l.entries}), nil
}

func (l *listed) WriteInstanceFile(context.Context, *connect.Request[skerryv1.WriteInstanceFileRequest]) (*connect.Response[skerryv1.WriteInstanceFileResponse], error) {
	l.calls++
	return connect.NewResponse(&skerryv1.WriteInstanceFileResponse{}), nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// adopted has a container of API level 5, which binds a directory with the subdirectory kept.
func adopted(t *testing.T) (dir string, api *listed, s *Store) {
	dir, api = t.TempDir()+"/bound", &listed{}
	must(t, os.MkdirAll(dir+"/kept", 0o700))
	const directory = `{"Client":{"Type":53,"Mode":448},"Container":{"Type":53,"Mode":448}}`
	state := t.TempDir() + "/state"
	must(t, os.WriteFile(state, []byte(`[{"Instance":"in","Resolved":"`+dir+`","Records":{".":`+directory+`,"kept":`+directory+`}}]`), 0o600))
	s, err := Open(Config{Dir: t.TempDir(), API: api, Warn: func(...string) {}})
	must(t, err)
	must(t, s.Adopt("a", state, Layout{Binds: []Bind{{Source: dir, Target: "/data"}}}, true))
	return dir, api, s
}

func TestInvalidListingChangesNothing(t *testing.T) {
	for name, want := range map[string]string{"../out": "invalid name", "a/../../out": "invalid name", ".": "invalid name", "": "invalid name", "huge": "16 GiB"} {
		dir, api, binds := adopted(t)
		api.entries = []*skerryv1.InstanceFile{{Name: "a", Type: instanceio.Directory}, {Name: name, Type: instanceio.File, Size: math.MaxUint64}}
		err := binds.Pull(t.Context(), "a")
		if left, _ := filepath.Glob(dir + "/*"); err == nil || !strings.Contains(err.Error(), want) || strings.Join(left, " ") != dir+"/kept" {
			t.Errorf("%q: %v, and left %q", name, err, left)
		}
	}
}

func TestPullFollowsNoLink(t *testing.T) {
	dir, api, binds := adopted(t)
	outside := t.TempDir()
	api.entries = []*skerryv1.InstanceFile{{Name: "a", Type: instanceio.Directory}, {Name: "a/b", Type: instanceio.Directory}, {Name: "a", Type: instanceio.Symlink, Target: outside}}
	must(t, binds.Pull(t.Context(), "a"))
	must(t, os.Remove(outside))
	must(t, os.Remove(dir+"/a/b"))
}

func TestAdoptedContainerDeletesOnlyAfterACleanEnd(t *testing.T) {
	for _, end := range []string{"clean", "lost", "with a Latin-1 name"} {
		dir, api, s := adopted(t)
		switch end {
		case "lost":
			must(t, s.Doubt("a"))
		case "with a Latin-1 name":
			api.entries = []*skerryv1.InstanceFile{{Name: "caf\ufffd", Type: instanceio.Directory}}
		}
		failure := s.Finish(t.Context(), "a")
		if _, err := os.Stat(dir + "/kept"); (err == nil) == (end == "clean") || (failure == nil) != (end == "clean") {
			t.Errorf("%s: %v, %v", end, failure, err)
		}
	}
}

func TestUnchangedBindCostsOneCall(t *testing.T) {
	_, api, binds := adopted(t)
	binds, err := Open(binds.cfg)
	must(t, err)
	api.entries, api.calls = []*skerryv1.InstanceFile{{Name: "kept", Type: instanceio.Directory, Mode: 0o700}}, 0
	must(t, binds.Push(t.Context(), "a"))
	must(t, binds.Pull(t.Context(), "a"))
	if api.calls != 1 {
		t.Errorf("got %d calls", api.calls)
	}
}
