package docker

import (
	"encoding/json"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/suitetest"
)

func TestDockerClientsKeepFilesOnAFullDisk(t *testing.T) {
	t.Parallel()
	s := siteWithCopies(t, dockertest.Root)
	s.Shell(`mkdir in out; head -c 600000 /dev/urandom | tee original >in/data`)
	out := filepath.Join(s.Dir, "out")
	suitetest.Require(t, "the right to mount a tmpfs", syscall.Mount("none", out, "tmpfs", 0, "size=1m"))
	t.Cleanup(func() { _ = syscall.Unmount(out, syscall.MNT_DETACH) })
	const move = `docker run --rm --name job -v $PWD/in:/in -v $PWD/out:/out $IMAGE mv /in/data /out/`
	s.Expect(`cp original out/filler; fails `+move+`; cmp original in/data; ls -A out
		docker cp -q job:/out/data saved; cmp original saved
		rm out/filler; docker wait job; cmp original out/data; echo left $(ls in; docker ps -aq).`,
		"125 ", "no space left", "docker cp job:", "\nfiller\n0\nleft .\n")
	s.Expect(`mv out/data in; cp original out/filler; fails skerry docker -- sh -c '`+move+`; true' | tee said; cmp original in/data
		skerry docker -- true; rm out/filler; $(grep -o 'skerry docker --name kept-[^.]*' said); cmp original out/data; echo left $(ls in).`,
		"containers are kept: job", "left .\n")
	wantNoInstance(s)
}

func TestDockerClientsKeepFilesOfAKilledListener(t *testing.T) {
	t.Parallel()
	s := siteWithCopies(t, dockertest.Root)
	s.Expect(`fails skerry docker -- sh -c 'docker run -d --name job -v $PWD/out:/out $IMAGE sh -c "echo result >/out/f; echo up; sleep 1000"
			until docker logs job | grep up; do sleep 0.1; done; kill -9 $PPID'
		skerry docker -- true 2>said; $(grep -o 'skerry docker --name kept-[^.]*' said); cat out/f`, "137 ", "result\n")
	wantNoInstance(s)
}

func TestDockerClientsKeepFilesAfterAPowerLoss(t *testing.T) {
	t.Parallel()
	s := siteWithCopies(t, dockertest.Root)
	s.Shell(`mkdir d; echo one >d/shortened; echo two >d/vanished; docker run -d --rm --name job -v $PWD/d:/d $IMAGE sleep 1000`)
	d := s.Machines.D
	run := s.Shell(`find ` + d.Dir + ` -path "*/$(docker inspect -f '{{.NetworkSettings.SandboxID}}' job)/run" -print -quit`)
	d.Kill()
	var identity struct{ Shim struct{ PID int } }
	text, _ := os.ReadFile(run + "/shim.json")
	if err := json.Unmarshal(text, &identity); err != nil || identity.Shim.PID == 0 {
		t.Fatalf("%s: %v", text, err)
	}
	_ = syscall.Kill(identity.Shim.PID, syscall.SIGKILL)
	s.Shell(`cd $(find ` + d.Dir + ` -name shortened -printf %h -quit)/../d; : >shortened; rm vanished; echo new >result`)
	d.Start()
	s.Expect(`docker wait job || true; docker inspect -f '{{.State.ExitCode}} {{.State.Error}}' job; fails docker start job
		docker cp -q job:/d/result .; cat result d/*; docker run --rm -v $PWD/d:/d $IMAGE cat /d/shortened; docker rm -f job; cat d/*`,
		"255 ", "may be damaged", "may be damaged", "new\none\ntwo\none\njob\none\ntwo\n")
}

// The large file makes it likely that the listener dies while it copies. The result is the same at any other time.
func TestDockerClientsStartOnceAfterAnInterruptedCopy(t *testing.T) {
	t.Parallel()
	s := siteWithCopies(t, dockertest.Root)
	s.Shell(until + `mkdir d; truncate -s 200M d/large; docker create --name job -v $PWD/d:/d $IMAGE sh -c 'stat -c %s /d/large >>/d/runs'
		docker start job >/dev/null 2>&1 &
		until_ok sh -c 'skerry instance list | grep in_'
		skerry instance show $(skerry instance list | grep -o 'in_[0-9a-z]*')`) // unlike a list, this waits for the record's save
	s.Kill()
	s.Machines.D.Kill()
	s.Machines.D.Start()
	s.Start()
	s.Expect(until+`until_ok test -e d/runs; docker wait job; cat d/runs; ls -A d`, "0\n209715200\nlarge\nruns\n")
}
