package docker

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/tooltest"
)

// These are the bind mounts of a root daemon without ID-mapped mounts. Each has a script, and then the parts of its output.
var unmappedCases = map[string][]string{
	"17 GiB are mounted": {`mkdir models; truncate -s 17G models/weights; echo one >models/f; ln -s f models/link
		c=$(docker run -d -v $PWD/models:/models:ro debian sleep 1000); echo two >models/g
		docker exec $c sh -c 'stat -c %s /models/weights; cat /models/link /models/g'; docker exec -u $UID $c cat /models/f
		fails docker exec $c touch /models/new; docker rm -f $c >/dev/null
		docker run --rm -v $PWD/models/f:/f:ro debian sh -c 'cat /f; stat -c owner=%u /f'`,
		"18253611008\none\ntwo\none\n", "Read-only file system", "one\nowner=65534\n"},
	"with chips": {`mkdir models; truncate -s 17G models/weights; options=(--gpus 1 -v $PWD/models:/models:ro); docker run --rm "${options[@]}" debian ls /models
		c=$(docker run -d "${options[@]}" debian sleep 1000); docker exec $c ls /models; fails docker exec $c touch /models/new; docker rm -f $c >/dev/null`,
		"weights\nweights\n", "Read-only file system"},
	"a refusal names the kernel": {`mkdir models; truncate -s 17G models/weights; fails docker run --rm -v $PWD/models:/models debian true
		install -D -m 600 /dev/null models/sub/token; fails docker run --rm -v $PWD/models:/models:ro debian true`,
		"it is writable", "needs Linux 5.12", "16 GiB", `"sub/token" in it is not open to all`, "needs Linux 5.12", "chmod -R o+rX"},
	"other sources are copied": {`install -d -m 700 private; echo secret >private/f; mkdir out
		docker run --rm -v $PWD/private:/in:ro -v $PWD/out:/out debian cp /in/f /out/; cat out/f; foreign`, "secret\nforeign .\n"},
	"an entry point switches": {`mkdir models; echo one >models/f; inside() { docker run --rm -i -e ME=$UID -v $PWD/models:/models:ro debian bash -eus; }
		inside <<<'touch /f; chown $ME:$ME /f; setpriv --reuid $ME --regid $ME --groups $ME sh -c "id -u; id -G; stat -c %u /f; cat /models/f"' | sed s/$UID/me/`,
		"me\nme\nme\none\n"},
}

// switchesWithoutListeners are the calls that name the owner's ids, where the kernel cannot report them.
var switchesWithoutListeners = map[string][]string{
	"each way to switch": {`inside <<'END' | sed s/$UID/me/g
		show() { perl -MPOSIX -e 'my $me = $ENV{ME}; '"$1"' or die; open(S, "/proc/self/status"); print map { s/\s+/ /gr } grep { /^'$2':/ } <S>; print "\n"'; }
		show 'setuid($me)' Uid; show 'setgid($me)' Gid; show '$> = $me' Uid; show '($<, $>) = ($me, $me)' Uid; show '$) = "$me $me"' Groups
		setpriv --reuid $ME --regid $ME --clear-groups sh -c 'id -u; id -g; grep CapEff /proc/self/status; touch f 2>&1 || true'
END
		foreign`, "Uid: me me me me \nGid: me me me me \nUid: 0 me 0 me \nUid: me me 0 me \nGroups: me \nme\nme\nCapEff:\t0000000000000000\n", "Permission denied", "foreign .\n"},
	"chown fails": {`inside <<'END'
		touch f; chown 7:7 f; for owner in $ME :$ME $ME:$ME 123456:$ME; do if chown $owner f 2>&1; then exit 1; fi; done
		stat -c %u:%g f; chown 123456 f; chown 0:0 f
END
		foreign`, "not permitted", "not permitted", "not permitted", "not permitted", "7:7\nforeign .\n"},
	"--user keeps its ids": {`inside -u $UID:$UID <<<'touch f; perl -MPOSIX -e "setgid($ME) && setuid($ME) or die"; cp -a f g; id -u' | sed s/$UID/me/
		c=$(docker run -d "${options[@]}" debian sleep 1000); docker cp -qa f $c:/w/h; docker rm -f $c >/dev/null; ls; foreign`, "me\nf\ng\nh\nforeign .\n"},
	"read-only": {`docker run --rm -v $PWD:/w:ro debian sh -ec "touch /f; chown $UID /f; setpriv --reuid $UID sh -c 'id -u; stat -c %u /f'" | sed s/$UID/me/`, "me\nme\n"},
}

//skerry:test needs=debian,acl,old-bwrap exempt=restarted: it mounts in the namespace of one process of the daemon
func TestBindsOnOldKernels(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "acl", "old-bwrap") // a new bubblewrap needs openat2
	path := "PATH=" + tooltest.Dir + "/bubblewrap-debian11/usr/bin:" + os.Getenv("PATH")
	oldkernel := filepath.Join(t.TempDir(), "oldkernel")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", oldkernel, "skerry.internal/sandbox/internal/oldkernel").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	image := imagetest.Debian(t).With(t)
	for _, site := range []struct {
		linux string
		users dockertest.Users
		cases map[string][]string
	}{
		{"4.19", dockertest.RootDaemon, unmappedCases},
		{"5.10", dockertest.RootDaemon, unmappedCases},
		{"4.19", dockertest.IDRange, switchesWithoutListeners},
		{"4.19", dockertest.OneID, map[string][]string{
			"su and --user switch": {`inside <<<'echo me:x:$ME:$ME::/:/bin/sh >>/etc/passwd; su me -c "id -u; touch f"' | sed s/$UID/me/
				inside -u $UID <<<'id -u; touch g' | sed s/$UID/me/; foreign`, "me\nme\nforeign .\n"}}},
	} {
		t.Run(fmt.Sprint(site.linux, "-", site.users), func(t *testing.T) {
			s := dockertest.Config{Users: site.users, DevArgs: []string{"--fake-npus", "1"}, Wrapper: []string{"env", path, oldkernel, "-linux", site.linux}}.Start(t)
			s.Load("debian:latest", image)
			for name, c := range site.cases {
				t.Run(name, func(t *testing.T) { s.In(t).Expect(ownerPrelude+c[0], c[1:]...) })
			}
			if site.users == dockertest.RootDaemon {
				t.Run("I7", func(t *testing.T) { checkUnmappedRights(s.In(t), s.Machines.D.Cmd.Process.Pid) })
				doctor := exec.CommandContext(t.Context(), "env", path, oldkernel, "-linux", site.linux, devtest.BinDir+"/skerry", "doctor")
				out, err := doctor.CombinedOutput()
				devtest.WantInOrder(t, fmt.Sprint("doctor: ", err), string(out), "kernel: Linux", "CANNOT  mount a bind that is writable", "Linux 5.12", "Linux 6.12")
				for version, lacking := range map[string]bool{"Linux 5.6": site.linux == "4.19", "Linux 5.8": false} {
					if strings.Contains(string(out), "needs "+version) != lacking {
						t.Errorf("doctor is wrong about %s:\n%s", version, out)
					}
				}
			}
		})
	}
}

// checkUnmappedRights has root make what the user cannot: a mount below the source, and files of others.
func checkUnmappedRights(l *dockertest.Listener, daemon int) {
	asRoot := func(script string) {
		l.T.Helper()
		args := []string{"--mount", "--target", fmt.Sprint(daemon), "sh", "-ec", "cd $0; umask 022; " + script, l.Dir, fmt.Sprint(l.UID)}
		if out, err := exec.CommandContext(l.T.Context(), "nsenter", args...).CombinedOutput(); err != nil {
			l.T.Fatalf("%v: %s", err, out)
		}
	}
	l.Shell(`chmod 755 .; mkdir -p models/below denied; truncate -s 17G {models,denied}/weights`)
	asRoot(`mount -t tmpfs -o mode=777 none models/below; echo inner >models/below/f; chmod 666 models/below/f
		touch denied/f; setfacl -m u:$1:0 denied/f; mkdir strangers; truncate -s 17G strangers/weights`)
	defer asRoot(`umount models/below`)
	id := l.Shell(`docker run -d -v $PWD/models:/models:ro debian sleep 1000`)
	asRoot(`install -m 600 /etc/hostname models/later`)
	l.Expect(strings.ReplaceAll(`docker exec ID cat /models/below/f; fails docker exec ID sh -c 'echo >/models/below/f'; fails docker exec ID cat /models/later
		docker stop -t 0 ID >/dev/null; fails docker start ID; docker rm -f ID >/dev/null
		for source in denied strangers; do fails docker run --rm -v $PWD/$source:/in:ro debian true; done`, "ID", id),
		"inner\n", "Read-only file system", "Permission denied", `"later" in it is not open to all`, `"f" in it is closed to you`, "only directories of you or your groups")
}
