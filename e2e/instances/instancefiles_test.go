package instances

import (
	"archive/tar"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI7InstanceFilesResolveInside(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	m := d.Machines(t, d.Ready.Token)
	x := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), Workdir: "/app"})
	write := func(path, data string) *skerryv1.WriteInstanceFileRequest {
		return &skerryv1.WriteInstanceFileRequest{InstanceId: x.ID, Path: path, Data: []byte(data)}
	}
	host := devtest.WriteFile(t, filepath.Join(t.TempDir(), "file"), "host")
	x.Prints("mkdir -p "+filepath.Dir(host)+"; echo inside >"+host+"; chmod 750 "+host+"; ln -s ../../.."+host+" link; mkfifo fifo", "")
	if got, err := x.Download(&skerryv1.DownloadInstanceFileRequest{Path: "link", Offset: 2, Length: 3}); got != "sid" {
		t.Errorf("%q, %v", got, err)
	}
	big := strings.Repeat("0123456789abcdef", 1<<17)
	devtest.Succeed(t, m.Files().WriteInstanceFile, write("link", big))
	if got, _ := os.ReadFile(host); string(got) != "host" {
		t.Error("the host's file changed")
	}
	if got, err := x.Download(&skerryv1.DownloadInstanceFileRequest{Path: host}); got != big {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	x.Prints("stat -c %a "+host, "750\n")

	tree := write("/new/dir", string(imagetest.Tar(t, imagetest.Dir("closed", 0o500, 7), imagetest.Text("closed/run", 0o755, "x"), imagetest.Symlink("up", "/etc"))))
	tree.Archive = true
	devtest.Succeed(t, m.Files().WriteInstanceFile, tree)
	packed, err := x.Download(&skerryv1.DownloadInstanceFileRequest{Path: "/new/dir", Archive: true})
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
	if all, err := x.Download(&skerryv1.DownloadInstanceFileRequest{Path: "/", Archive: true}); err != nil || !strings.Contains(all, "new/dir/closed/run") {
		t.Errorf("the whole root: %v", err)
	}
	list := devtest.Succeed(t, m.Files().ListInstanceFiles, &skerryv1.ListInstanceFilesRequest{InstanceId: x.ID, Path: ".", Limit: 1})
	if list.File.Name != "/app" || len(list.Entries) != 1 || list.Entries[0].Type != "other" || !list.Truncated {
		t.Errorf("%v", list)
	}

	for path, reason := range map[string]string{"none": problem.NotFound, "/etc": problem.NotAFile, "fifo": problem.InvalidArgument, "/proc/1/environ": problem.PermissionDenied} {
		if _, err := x.Download(&skerryv1.DownloadInstanceFileRequest{Path: path}); problem.Of(err).GetReason() != reason {
			t.Errorf("%s: %v", path, err)
		}
	}
	devtest.Refuse(t, m.Files().WriteInstanceFile, write("/etc", big), problem.NotAFile, "write /etc: is a directory")
	devtest.Refuse(t, m.Files().WriteInstanceFile, write("/.skerry/init", "x"), problem.PermissionDenied, "/.skerry/init")
	tree.Data = []byte(big)
	devtest.Refuse(t, m.Files().WriteInstanceFile, tree, problem.InvalidArgument, "tar archive")
	tree.User = "ann"
	devtest.Refuse(t, m.Files().WriteInstanceFile, tree, problem.InvalidArgument, `user: there is no user "ann"`)

	// An upload that breaks off leaves the file as it was.
	devtest.Succeed(t, m.Files().WriteInstanceFile, write("/up/file", "whole\n"))
	ctx, cancel := context.WithCancel(t.Context())
	upload := m.Files().UploadInstanceFile(ctx)
	if err := upload.Send(&skerryv1.UploadInstanceFileRequest{Header: write("/up/file", big)}); err != nil {
		t.Fatal(err)
	}
	x.Prints("until [ $(ls -A /up | wc -l) = 2 ]; do sleep 0.01; done", "")
	cancel()
	_, _ = upload.CloseAndReceive()
	x.Prints("until [ $(ls -A /up | wc -l) = 1 ]; do sleep 0.01; done; cat /up/file", "whole\n")
}

func change(x devtest.Machine, action, path, destination string) *skerryv1.ChangeInstanceFileRequest {
	return &skerryv1.ChangeInstanceFileRequest{InstanceId: x.ID, Action: action, Path: path, Destination: destination, AsRoot: true}
}

func TestInstanceFilesHaveOwnersAndChange(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	m := d.Machines(t, d.Ready.Token)
	x := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), SudoUser: "ann", User: "ann"})
	owner := map[string]string{"range": "ann", "single": "root"}[x.Get().RootMode]
	write := &skerryv1.WriteInstanceFileRequest{InstanceId: x.ID, Path: "/etc/a/b/f", Data: []byte("x"), AsRoot: true, Attributes: map[string]string{"k": "v"}}
	devtest.Succeed(t, m.Files().WriteInstanceFile, write)
	if f := devtest.Succeed(t, m.Files().ChangeInstanceFile, change(x, "move", "/etc/a", "~/top/a")).File; f.Name != "/home/ann/top/a" || f.Owner != owner || f.Group != owner {
		t.Errorf("%v", f)
	}
	x.Prints("cd ~/top; ln -s a/b/f link; touch a-z; stat -c %U . a/b a/b/f | uniq", owner+"\n")
	link := devtest.Succeed(t, m.Files().ListInstanceFiles, &skerryv1.ListInstanceFilesRequest{InstanceId: x.ID, Path: "~/top/link", OnlyPath: true}).File
	if link.Target != "a/b/f" || link.Resolved.GetName() != "/home/ann/top/a/b/f" || link.Resolved.Attributes["k"] != "v" {
		t.Errorf("%v", link)
	}
	fork := m.Adopt(devtest.Succeed(t, m.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}).Instances[0].Id)
	if f := devtest.Succeed(t, m.Files().ListInstanceFiles, &skerryv1.ListInstanceFilesRequest{InstanceId: fork.ID, Path: "~/top/link"}).File; f.Attributes["k"] != "v" {
		t.Errorf("in a fork: %v", f)
	}
	for depth, want := range []string{"a a-z link", "a a-z link", "a a/b a-z link", "a a/b a/b/f a-z link"} {
		var names []string
		for req, more := (&skerryv1.ListInstanceFilesRequest{InstanceId: x.ID, Path: "~/top", Depth: uint32(depth), Limit: 1}), true; more; {
			page := devtest.Succeed(t, m.Files().ListInstanceFiles, req)
			req.After, more = page.Entries[0].Name, page.Truncated
			names = append(names, req.After)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("depth %d: %s", depth, got)
		}
	}
	write.Path, write.Archive, write.Data = "~/tree", true, imagetest.Tar(t, imagetest.Text("d/f", 0o600, "x"))
	devtest.Refuse(t, m.Files().WriteInstanceFile, write, problem.InvalidArgument, "attributes")
	write.Attributes = nil
	if got := devtest.Succeed(t, m.Files().WriteInstanceFile, write).Path; got != "/home/ann/tree" {
		t.Error(got)
	}
	devtest.Succeed(t, m.Files().ChangeInstanceFile, change(x, "move", "~/tree", "/dev/shm/tree")) // another mount
	x.Prints("ls ~; cd /dev/shm/tree; stat -c %U . d d/f | uniq", "top\n"+owner+"\n")

	devtest.Refuse(t, m.Files().ChangeInstanceFile, change(x, "mkdir", "~/top", ""), problem.AlreadyExists, "/home/ann/top")
	devtest.Refuse(t, m.Files().ChangeInstanceFile, change(x, "mkdir", "~/top/a-z", ""), problem.NotAFile, "not a directory")
	devtest.Refuse(t, m.Files().ChangeInstanceFile, change(x, "move", "~/none", "~/new/name"), problem.NotFound, "/home/ann/none")
	devtest.Refuse(t, m.Files().ChangeInstanceFile, change(x, "move", "~/top", ""), problem.InvalidArgument, "destination")
	devtest.Refuse(t, m.Files().ChangeInstanceFile, change(x, "reown", "/", ""), problem.InvalidArgument, "action")
	write.User = "ben"
	devtest.Refuse(t, m.Files().WriteInstanceFile, write, problem.InvalidArgument, `user: there is no user "ben"`)
	for range 2 {
		devtest.Succeed(t, m.Files().ChangeInstanceFile, change(x, "remove", "~/top", ""))
	}
	x.Prints("ls -A ~", "")
	devtest.Refuse(t, m.Files().ChangeInstanceFile, change(m.Start(nil), "mkdir", "~/d", ""), problem.InvalidArgument, "asRoot")
}

func TestInstanceWatchOutlivesTheDaemon(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "{}")
	x := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t)), Workdir: "/w"})
	start := &skerryv1.WatchInstanceFilesRequest{InstanceId: x.ID, Path: ".", Recursive: true, Describe: true}
	read := &skerryv1.WatchInstanceFilesRequest{InstanceId: x.ID, WatchId: devtest.Succeed(t, m.Files().WatchInstanceFiles, start).WatchId}
	expect := func(want string) {
		t.Helper()
		var got []string
		for _, e := range devtest.Succeed(t, m.Files().WatchInstanceFiles, read).Events {
			got = append(got, strings.TrimSpace(e.Type+" "+e.Name+" "+e.File.GetName()))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	}
	x.Prints("mkdir d", "")
	m.D.Stop()
	m.D.Start()
	expect("create d /w/d")
	expect("")
	for _, first := range []string{"create d/f /w/d/f, ", ""} {
		devtest.Succeed(t, m.Files().WriteInstanceFile, &skerryv1.WriteInstanceFileRequest{InstanceId: x.ID, Path: "d/f", Data: []byte("x")})
		expect(first + "chmod d/f /w/d/f, write d/f /w/d/f")
	}
	x.Prints("mv d e", "")
	expect("rename d, create e /w/e")
	x.Prints("rm e/f; mv e /tmp; touch /tmp/e/g", "")
	expect("remove e/f, rename e")
	const watcher = `$(grep -ls 'op":"watc[h]' /proc/[0-9]*/cmdline | cut -d/ -f3)`
	x.Prints("kill -STOP "+watcher+"; mkdir -p a/b; echo 1 >a/b/c; kill -CONT "+watcher, "")
	expect("create a /w/a, create a/b /w/a/b, create a/b/c /w/a/b/c, write a/b/c /w/a/b/c")
	read.WaitMs = 30_000
	x.Prints("(until grep -s 'read-watc[h]' /proc/[0-9]*/cmdline; do sleep 0.01; done; rm a/b/c) >/dev/null &", "")
	expect("remove a/b/c")
	if x.Get().RootMode == "range" {
		devtest.Refuse(t, m.Files().WatchInstanceFiles, &skerryv1.WatchInstanceFilesRequest{InstanceId: x.ID, WatchId: read.WatchId, User: "app"}, problem.NotFound, "no such watch")
	}

	x.Prints("n=$(printf %0250d 0); for i in $(seq 8000); do echo >>1$n; echo >>2$n; done", "")
	if n := len(devtest.Succeed(t, m.Files().WatchInstanceFiles, read).Events); n < 1000 {
		t.Errorf("%d events before the overflow", n)
	}
	devtest.Refuse(t, m.Files().WatchInstanceFiles, read, problem.LimitExceeded, "lost events")
	devtest.Refuse(t, m.Files().WatchInstanceFiles, read, problem.NotFound, "no such watch")
	read.WatchId, read.End = devtest.Succeed(t, m.Files().WatchInstanceFiles, start).WatchId, true
	expect("")
	for path, reason := range map[string]string{"/none": problem.NotFound, "/etc/passwd": problem.NotAFile} {
		start.Path = path
		devtest.Refuse(t, m.Files().WatchInstanceFiles, start, reason, path)
	}
	x.Prints(`while [ -n "`+watcher+`" ]; do sleep 0.01; done`, "")
}
