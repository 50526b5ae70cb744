package instances

import (
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// serveText makes a port of the instance respond with a text.
func serveText(x devtest.Machine, port, text string) {
	x.T.Helper()
	x.Prints("mkdir -p /tmp/www; echo "+text+" >/tmp/www/index.html; busybox httpd -h /tmp/www -p "+port, "")
}

// getText is a command that prints what serveText serves, or "failed".
func getText(address string) string {
	return "busybox wget -Y off -qO- http://" + address + " 2>/dev/null || echo failed; "
}

func refuseSpec(m devtest.Machines, spec *skerryv1.InstanceSpec, reason, text string) {
	m.T.Helper()
	devtest.Refuse(m.T, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}, reason, text)
}

func TestGroupsWithEachKindOfDaemon(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *devtest.Dev{
		"default": func(t *testing.T) *devtest.Dev { return devtest.NewWith(t, []string{"--fake-npus", "1"}) },
		"range":   func(t *testing.T) *devtest.Dev { return newOrdinaryDev(t, 54461, true, "--fake-npus", "1") },
		"single":  func(t *testing.T) *devtest.Dev { return devtest.NewSingleIDDev(t, nil, "--fake-npus", "1") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := start(t)
			d.Machines(t, d.Ready.Token).Load("box", scratchImage(t))
			t.Run("names", func(t *testing.T) { checkGroupNames(d.Machines(t, d.Ready.Token)) })
			t.Run("scratch", func(t *testing.T) { checkScratch(d.Machines(t, d.Ready.Token)) })
			t.Run("join", func(t *testing.T) { checkJoin(d.Machines(t, d.Ready.Token)) })
			d.Eventually("no directory is left", func() bool {
				entries, err := os.ReadDir(filepath.Join(d.Dir, "data", "runner", "instances"))
				return err == nil && len(entries) == 0
			})
		})
	}
}

func checkGroupNames(m devtest.Machines) {
	t := m.T
	db := m.Start(&skerryv1.InstanceSpec{Image: "box", Group: "g", Aliases: []string{"My_DB.v2", "0123456789ab"}})
	app := m.Start(&skerryv1.InstanceSpec{Image: "box", Group: "g", Hostname: "app", Hosts: []string{"me.test=127.0.0.1"}})
	before := db.Get()
	serveText(db, "80", "db")
	serveText(app, "80", "app")
	app.Prints(getText("my_db.V2")+getText("0123456789ab")+getText(before.Hostname)+getText(before.Address)+getText("me.test"), "db\ndb\ndb\ndb\napp\n")
	db.Prints(getText("app")+"hostname", "app\n"+before.Hostname+"\n")

	sidecar := m.Start(&skerryv1.InstanceSpec{Image: "box", Join: db.ID})
	serveText(sidecar, "81", "sidecar")
	sidecar.Prints(getText("app")+"hostname", "app\n"+before.Hostname+"\n")
	app.Prints(getText("my_db.v2:81"), "sidecar\n")
	db.Halt()
	app.Prints(getText("my_db.v2"), "failed\n")

	m.D.Kill()
	m.D.Start()
	late := m.Start(&skerryv1.InstanceSpec{Group: "g"})
	db.Resume()
	serveText(db, "80", "again")
	app.Prints(getText("my_db.v2")+getText(before.Address), "again\nagain\n")
	late.Prints(getText("app"), "app\n")
	m.Start(nil)
	if list := devtest.Succeed(t, m.API().ListInstances, &skerryv1.ListInstancesRequest{Group: "g"}); list.Total != 4 {
		t.Errorf("listed %v", list)
	}
}

func TestI7GroupTenancy(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	ann, ben := d.MachinesOf(t, "ann"), d.MachinesOf(t, "ben")
	ann.Load("box", imagetest.Busybox(t))
	ben.Load("box", imagetest.Busybox(t))
	member := func(group string, aliases ...string) *skerryv1.InstanceSpec {
		return &skerryv1.InstanceSpec{Image: "box", Group: group, Aliases: aliases, Scratch: []string{"v:/shared"}}
	}
	peer := ann.Start(member("g"))
	db := ann.Start(member("g", "db")) // second, so that no stranger has the same address
	serveText(db, "80", "private")
	db.Prints("echo private >/shared/f", "")
	in := db.Get()
	probe := getText("db") + getText(in.Hostname) + getText(in.Address) + "cat /shared/f 2>/dev/null || echo failed"
	peer.Prints(probe, "private\nprivate\nprivate\nprivate\n")
	for _, stranger := range []devtest.Machine{ben.Start(member("g")), ann.Start(member("G")), ann.Start(&skerryv1.InstanceSpec{Image: "box"})} {
		stranger.Prints(probe+"; busybox nslookup db 2>&1 | grep -cF "+in.Address+"; :", "failed\nfailed\nfailed\nfailed\n0\n")
	}
	peer.Prints("busybox nslookup db 2>&1 | grep -cF "+in.Address+"; :", "1\n")
	refuseSpec(ben, &skerryv1.InstanceSpec{Join: db.ID}, problem.NotFound, "spec.join: no such instance")
	if list := devtest.Succeed(t, ben.API().ListInstances, &skerryv1.ListInstancesRequest{Group: "g"}); list.Total != 1 {
		t.Errorf("listed %v", list)
	}
}
