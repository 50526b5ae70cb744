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

// pushed binds a directory that has the subdirectory kept.
func pushed(t *testing.T) (dir string, api *listed, binds *Binds) {
	dir, api = t.TempDir()+"/bound", &listed{}
	must(t, os.MkdirAll(dir+"/kept", 0o700))
	binds, err := OpenBinds(t.TempDir()+"/state", []Bind{{Source: dir, Target: "/data"}}, func(...string) {})
	must(t, err)
	must(t, binds.Push(t.Context(), instanceio.Files{API: api, Instance: "a"}))
	return dir, api, binds
}

func TestInvalidListingChangesNothing(t *testing.T) {
	for name, want := range map[string]string{"../out": "invalid name", "a/../../out": "invalid name", ".": "invalid name", "": "invalid name", "huge": "16 GiB"} {
		dir, api, binds := pushed(t)
		api.entries = []*skerryv1.InstanceFile{{Name: "a", Type: instanceio.Directory}, {Name: name, Type: instanceio.File, Size: math.MaxUint64}}
		err := binds.Pull(t.Context(), instanceio.Files{API: api, Instance: "a"})
		if left, _ := filepath.Glob(dir + "/*"); err == nil || !strings.Contains(err.Error(), want) || strings.Join(left, " ") != dir+"/kept" {
			t.Errorf("%q: %v, and left %q", name, err, left)
		}
	}
}

func TestPullFollowsNoLink(t *testing.T) {
	dir, api, binds := pushed(t)
	outside := t.TempDir()
	api.entries = []*skerryv1.InstanceFile{{Name: "a", Type: instanceio.Directory}, {Name: "a/b", Type: instanceio.Directory}, {Name: "a", Type: instanceio.Symlink, Target: outside}}
	must(t, binds.Pull(t.Context(), instanceio.Files{API: api, Instance: "a"}))
	must(t, os.Remove(outside))
	must(t, os.Remove(dir+"/a/b"))
}

func TestAnotherInstanceDeletesNothing(t *testing.T) {
	dir, api, binds := pushed(t)
	for _, instance := range []string{"b", "a"} {
		must(t, binds.Pull(t.Context(), instanceio.Files{API: api, Instance: instance}))
		if _, err := os.Stat(dir + "/kept"); (err == nil) != (instance == "b") {
			t.Errorf("after a pull from %s: %v", instance, err)
		}
	}
}

func TestUnchangedBindCostsOneCall(t *testing.T) {
	dir, api, binds := pushed(t)
	binds, err := OpenBinds(binds.stateFile, []Bind{{Source: dir, Target: "/data"}}, nil)
	must(t, err)
	api.entries, api.calls = []*skerryv1.InstanceFile{{Name: "kept", Type: instanceio.Directory, Mode: 0o700}}, 0
	must(t, binds.Push(t.Context(), instanceio.Files{API: api, Instance: "a"}))
	must(t, binds.Pull(t.Context(), instanceio.Files{API: api, Instance: "a"}))
	if api.calls != 1 {
		t.Errorf("got %d calls", api.calls)
	}
}
