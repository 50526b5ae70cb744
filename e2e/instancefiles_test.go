package e2e

import (
	"archive/tar"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI7InstanceFilesResolveInside(t *testing.T) {
	t.Parallel()
	d := sharedDev(t)
	m := d.machines(t, d.ready.Token)
	x := m.start(&skerryv1.InstanceSpec{Image: m.load("box", imagetest.Busybox(t)), Workdir: "/app"})
	write := func(path, data string) *skerryv1.WriteInstanceFileRequest {
		return &skerryv1.WriteInstanceFileRequest{InstanceId: x.id, Path: path, Data: []byte(data)}
	}
	host := writeFile(t, filepath.Join(t.TempDir(), "file"), "host")
	x.prints("mkdir -p "+filepath.Dir(host)+"; echo inside >"+host+"; chmod 750 "+host+"; ln -s ../../.."+host+" link; mkfifo fifo", "")
	if got, err := x.download(&skerryv1.DownloadInstanceFileRequest{Path: "link", Offset: 2, Length: 3}); got != "sid" {
		t.Errorf("%q, %v", got, err)
	}
	big := strings.Repeat("0123456789abcdef", 1<<17)
	succeed(t, m.files().WriteInstanceFile, write("link", big))
	if got, _ := os.ReadFile(host); string(got) != "host" {
		t.Error("the host's file changed")
	}
	if got, err := x.download(&skerryv1.DownloadInstanceFileRequest{Path: host}); got != big {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	x.prints("stat -c %a "+host, "750\n")

	tree := write("/new/dir", string(imagetest.Tar(t, imagetest.Dir("closed", 0o500, 7), imagetest.Text("closed/run", 0o755, "x"), imagetest.Symlink("up", "/etc"))))
	tree.Archive = true
	succeed(t, m.files().WriteInstanceFile, tree)
	packed, err := x.download(&skerryv1.DownloadInstanceFileRequest{Path: "/new/dir", Archive: true})
	var names []string
	for r := tar.NewReader(strings.NewReader(packed)); err == nil; {
		var h *tar.Header
		if h, err = r.Next(); err == nil {
			names = append(names, h.FileInfo().Mode().String()+" "+h.Name+h.Linkname)
		}
	}
	if got := strings.Join(names, ", "); got != "dr-x------ closed/, -rwxr-xr-x closed/run, Lrwxrwxrwx up/etc" {
		t.Errorf("%s: %v", got, err)
	}
	if all, err := x.download(&skerryv1.DownloadInstanceFileRequest{Path: "/", Archive: true}); err != nil || !strings.Contains(all, "new/dir/closed/run") {
		t.Errorf("the whole root: %v", err)
	}
	list := succeed(t, m.files().ListInstanceFiles, &skerryv1.ListInstanceFilesRequest{InstanceId: x.id, Path: ".", Limit: 1})
	if list.File.Name != "/app" || len(list.Entries) != 1 || list.Entries[0].Type != "other" || !list.Truncated {
		t.Errorf("%v", list)
	}

	for path, reason := range map[string]string{"none": problem.NotFound, "/etc": problem.NotAFile, "fifo": problem.InvalidArgument, "/proc/1/environ": problem.PermissionDenied} {
		if _, err := x.download(&skerryv1.DownloadInstanceFileRequest{Path: path}); problem.Of(err).GetReason() != reason {
			t.Errorf("%s: %v", path, err)
		}
	}
	refuse(t, m.files().WriteInstanceFile, write("/etc", big), problem.NotAFile, "write /etc: is a directory")
	refuse(t, m.files().WriteInstanceFile, write("/.skerry/init", "x"), problem.PermissionDenied, "/.skerry/init")
	tree.Data = []byte(big)
	refuse(t, m.files().WriteInstanceFile, tree, problem.InvalidArgument, "tar archive")
	tree.User = "ann"
	refuse(t, m.files().WriteInstanceFile, tree, problem.InvalidArgument, `user: there is no user "ann"`)

	// An upload that breaks off leaves the file as it was.
	succeed(t, m.files().WriteInstanceFile, write("/up/file", "whole\n"))
	ctx, cancel := context.WithCancel(t.Context())
	upload := m.files().UploadInstanceFile(ctx)
	if err := upload.Send(&skerryv1.UploadInstanceFileRequest{Header: write("/up/file", big)}); err != nil {
		t.Fatal(err)
	}
	x.prints("until [ $(ls -A /up | wc -l) = 2 ]; do sleep 0.01; done", "")
	cancel()
	_, _ = upload.CloseAndReceive()
	x.prints("until [ $(ls -A /up | wc -l) = 1 ]; do sleep 0.01; done; cat /up/file", "whole\n")
}
