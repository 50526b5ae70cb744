package instances

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

type mount = skerryv1.InstanceMount

func mounting(mounts ...*mount) *skerryv1.InstanceSpec {
	return &skerryv1.InstanceSpec{Image: "box", Mounts: mounts}
}

// volumeSite returns a directory that every user can read, with a volume "lab" and a runner's configuration.
func volumeSite(t *testing.T) string {
	dir, err := os.MkdirTemp("", "volumes")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	devtest.WriteFile(t, filepath.Join(dir, "runnerd.yaml"), fmt.Sprintf(`volumes:
  lab: {path: %[1]s/lab, projects: ["*"], writable: true}
  sets: {path: %[1]s/lab, projects: ["*"]}
  closed: {path: %[1]s/beside, projects: [other]}
`, dir))
	fill := exec.CommandContext(t.Context(), "sh", "-ec", `mkdir -p lab/src/deps lab/src/early lab/src/late lab/out beside; echo code >lab/src/main; echo conf >lab/conf
		ln -s ../src lab/src/latest; ln -s ../beside lab/up; ln -s "$PWD/beside" lab/host; ln -s /srv lab/image; ln -s .. lab/parent
		chmod -R a+rX .; chmod -R a+w lab`)
	fill.Dir = dir
	if out, err := fill.CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	return dir
}

func TestMountsAndDevicesWithEachKindOfDaemon(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T, []string) *devtest.Dev{
		"default": func(t *testing.T, args []string) *devtest.Dev { return devtest.NewWith(t, args) },
		"single":  func(t *testing.T, args []string) *devtest.Dev { return devtest.NewSingleIDDev(t, nil, args...) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			site := volumeSite(t)
			d := start(t, []string{"--fake-npus", "1", "--runner-config", filepath.Join(site, "runnerd.yaml")})
			ann := d.MachinesOf(t, "ann")
			ann.Load("box", scratchImage(t))
			t.Run("parts", func(t *testing.T) { checkVolumeParts(d.Machines(t, ann.Token), site) })
			t.Run("named", func(t *testing.T) { checkNamedVolumes(d.Machines(t, ann.Token)) })
			t.Run("others", func(t *testing.T) { checkOtherMounts(d.Machines(t, ann.Token)) })
			t.Run("images", func(t *testing.T) { checkImageMounts(d.Machines(t, ann.Token)) })
			t.Run("devices", func(t *testing.T) { checkMainWithDevices(d.Machines(t, ann.Token)) })
		})
	}
}

// addSubmount mounts a writable file system. Without root, dir stays an ordinary directory.
func addSubmount(t *testing.T, dir string) {
	if os.Getuid() != 0 {
		return
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64k,mode=777"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
}

func checkVolumeParts(m devtest.Machines, site string) {
	t := m.T
	addSubmount(t, filepath.Join(site, "lab/src/early"))
	x := m.Start(mounting(&mount{Volume: "lab", Subpath: "src/latest", Path: "/app", ReadOnly: true}, &mount{NamedVolume: "deps", Path: "/app/deps"},
		&mount{Volume: "lab", Subpath: "out/", Path: "/db"}, &mount{Volume: "lab", Subpath: "conf", Path: "/etc/new/app.conf"},
		&mount{Volume: "lab", Subpath: "conf", Path: "/etc/hosts", ReadOnly: true}, &mount{Volume: "sets", Path: "/all"}))
	addSubmount(t, filepath.Join(site, "lab/src/late"))
	x.Prints("ls /db/; echo result >/db/r; echo more >>/etc/new/app.conf; : >/app/deps/d", "")
	const read = "cat /app/main /all/out/r /etc/hosts; ls /all/src/deps; touch /app/x /app/early/x /app/late/x /all/x /etc/hosts 2>&1 | grep -c Read-only; test ! -e /data -a ! -e /app/../conf"
	const seen = "code\nresult\nconf\nmore\n5\n"
	x.Prints(read, seen)
	m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, read, seen)
	if data, err := os.ReadFile(filepath.Join(site, "lab/out/r")); string(data) != "result\n" {
		t.Errorf("the host has %q, %v", data, err)
	}
	x.Prints("echo private >/db/p; chmod 600 /db/p", "")
	x.Halt()
	x.Resume()
	x.Prints("cat /db/p", "private\n")

	for subpath, why := range map[string]string{"up": "escapes", "host": "escapes", "image/db": "escapes", "parent": "escapes", "absent": "no such file", "conf": "is a directory"} {
		in := devtest.Succeed(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: mounting(&mount{Volume: "lab", Subpath: subpath, Path: "/srv"})}).Instance
		failed := m.Adopt(in.Id)
		failed.AwaitState(skerryv1.InstanceFailed, "spec.mounts[0]")
		devtest.WantTexts(t, failed.Get().Detail, why)
	}
	for bad, field := range map[*mount]string{
		{Volume: "lab", Subpath: "a/../..", Path: "/m"}: ".subpath", {Volume: "lab", Subpath: "/src", Path: "/m"}: ".subpath", {NamedVolume: "v", Subpath: "../a", Path: "/m"}: ".subpath",
		{Tmpfs: true, Subpath: "a", Path: "/m"}: ".subpath", {Tmpfs: true, TmpfsOptions: "bind", Path: "/m"}: ".tmpfsOptions", {Tmpfs: true, NullDevice: true, Path: "/m"}: ":",
		{Volume: "lab", Path: "m"}: ".path", {Volume: "lab", Path: "/proc/1"}: ".path", {Path: "/m"}: ":", {NamedVolume: "..", Path: "/m"}: ".namedVolume",
	} {
		refuseSpec(m, mounting(bad), problem.InvalidArgument, "spec.mounts[0]"+field)
	}
	refuseSpec(m, mounting(&mount{Volume: "closed", Path: "/m"}), problem.NotFound, `no volume "closed" for your project`)
	list := devtest.Succeed(t, rpc.NewVolumeServiceClient(m.HTTP()).ListVolumes, &skerryv1.ListVolumesRequest{}).Volumes
	if len(list) != 2 || list[0].Path != filepath.Join(site, "lab") {
		t.Errorf("the volumes are %v", list)
	}
}

func checkOtherMounts(m devtest.Machines) {
	filler := m.Start(mounting(&mount{NamedVolume: "parts", Path: "/srv", NoCopy: true}))
	filler.Prints("ls -A /srv; cd /srv; mkdir etc; echo mine >etc/skerry.sh; echo file >f; ln -s .. up", "")
	spec := mounting(&mount{NamedVolume: "parts", Subpath: "etc", Path: "/etc/profile.d"}, &mount{NamedVolume: "parts", Subpath: "f", Path: "/db/f", ReadOnly: true},
		&mount{Tmpfs: true, Path: "/srv/db"}, &mount{Tmpfs: true, TmpfsOptions: "size=8k", Path: "/small"}, &mount{NullDevice: true, Path: "/etc/hostname"})
	spec.ReadOnlyRoot = true
	x := m.Start(spec)
	for range 2 {
		x.Prints(`cat /etc/profile.d/skerry.sh /srv/db/f /etc/hostname; ls /small; stat -c %a /small; touch /x /db/f 2>&1 | grep -c Read-only
			head -c 9000 /dev/zero 2>&1 >/small/full | grep -c "No space"; touch /etc/profile.d/new /dev/shm/new`, "mine\nfile\n1777\n2\n1\n")
		x.Halt()
		x.Resume()
	}
	in := devtest.Succeed(m.T, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: mounting(&mount{NamedVolume: "parts", Subpath: "up", Path: "/m"})}).Instance
	m.Adopt(in.Id).AwaitState(skerryv1.InstanceFailed, "escapes")
}

func TestMountsAndGroupResumeFromTheCLI(t *testing.T) {
	t.Parallel()
	newServiceUser(t).Expect(`web=$(skerry instance start --image web:1 --group g --entrypoint --mount site:/srv)
		side=$(skerry instance start --image web:1 --join $web --mount site:/mnt:ro)
		skerry instance show $web | tr -s ' '; skerry instance stop --group g >&2; fails skerry instance resume $side
		skerry instance resume --group g | grep -c resumed
		sick=$(skerry instance start --image web:1 --wait-healthy --health-cmd false --health-interval 10ms) || skerry instance delete $sick
		fails skerry volume delete site; fails skerry instance start --mount ./here:/there
		skerry instance delete --group g >&2; skerry volume list --named | tr -s ' '; skerry volume delete site`,
		"\nmounts site:/srv\ncommand sh -c \"trap ", "skerry: instance in_", " first", "\n2\ndeleted in_", "is in use by in_", "NAME:PATH", "\nsite local ", "\ndeleted site")
}
