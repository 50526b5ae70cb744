package docker

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

// ownerPrelude defines "inside", which runs its input in a container with the current directory, and "foreign".
const ownerPrelude = `chmod 755 .; options=(-e ME=$UID -v $PWD:/w -w /w)
	inside() { docker run --rm -i "${options[@]}" "$@" debian bash -eus; }
	foreign() { echo foreign $(find . ! -uid $UID -o ! -gid $UID | head -5).; }
`

// ownerCases have a script, and then the parts of its output.
var ownerCases = map[string][]string{
	"a service outlives another container": {`mkfifo -m 666 ask answer
		c=$(docker run -d "${options[@]}" debian sh -c 'install -d -m 700 data; chown $ME:$ME data
			exec setpriv --reuid $ME --regid $ME --clear-groups sh -c "while read name <ask; do touch data/\$name 2>answer; done"')
		echo first >ask; cat answer; inside <<<true; echo second >ask; cat answer; ls data; foreign; docker rm -f $c`, "first\nsecond\nforeign .\n"},
	"a large tree": {`mkdir -p work/{1..1500}
		inside <<<'mkdir work/{1..1500}/out; touch work/{1..1500}/out/f; chown -R 7:7 work/1?/out; chown -R $ME:$ME work/*/out'; foreign; rm -r work`, "foreign .\n"},
	"while it runs": {`mkdir src; touch src/f; c=$(docker run -d "${options[@]}" debian sleep 1000)
		docker exec $c chown -R $UID:$UID /w; docker cp -q src $c:/w/copy; docker cp -qa src $c:/w/archive
		echo edit | tee src/f copy/f archive/f; foreign; docker rm -f $c`, "edit\nforeign .\n"},
	"large owners": {`inside <<'END'
		cd /tmp; touch f; for id in $ME 65536 123456 3000000000; do tar cf - --owner=$id --group=$id --transform s/f/f$id/ f | tar xf - -C /w; done
		chown 123456:123456 f; cp -a f /w/copy; touch /w/half; chown 123456:7 /w/half; stat -c half=%g /w/half; chgrp 0 /w/half
END
		foreign`, "half=7\nforeign .\n"},
	"each way to give a file": {`inside <<'END'
		touch a b c; ln -s a link; chown -h 7:7 a b c link
		chown $ME a; chgrp $ME a; chown -h $ME:$ME link; perl -e 'chown($ENV{ME}, $ENV{ME}, "b") or die'; chown $ME:$ME /proc/self/fd/3 3<c
		install -o $ME -g $ME a installed; become give $ME native; become32 give $ME compatible
		if chown $ME missing; then exit 1; fi
		touch other; chown $ME:7 other; stat -c other=%u:%g other; rm other
END
		foreign`, "other=0:7\nforeign .\n"},
	"each way to switch": {`inside <<'END'
		groupadd -g $ME me; useradd -l -u $ME -g $ME me 2>&-
		cat >/check <<'CHECK'
			[ "$(id -u):$(id -g):$(id -G)" = $ME:$ME:$ME ] && [ $(stat -c %u:%g private) = $ME:$ME ] && touch private/$1 || { id; exit 1; }
			grep -q '^CapBnd:.*a80425fb' /proc/self/status
CHECK
		install -d -m 700 -o me -g me private
		su me -c 'sh -e /check su'; runuser -u me -- sh -e /check runuser; chroot --userspec me:me --skip-chdir / sh -e /check chroot
		setpriv --reuid me --regid me --init-groups sh -e /check setpriv
		become gosu $ME /bin/sh -e /check gosu
		for program in become become32; do
			$program exec $ME sh -e /check exec-$program; $program spawn $ME sh -e /check spawn-$program; $program serve $ME private/serve-$program
		done
		perl -e '$> = $ENV{ME}; open(F, ">private/temporary") or die; $> = 0; chown(7, 7, "/tmp") or die'
		setpriv --regid me --clear-groups touch private/group
		find private ! -uid 0 -o ! -gid 0 | (! grep .)
END
		ls private | wc -l; foreign`, "15\nforeign .\n"},
	// These are the checks of PostgreSQL and sshd, in a bind and in the container's own files.
	"a service checks its ids": {`inside <<'END'
		mkdir -m 700 data /data; chown $ME:$ME data /data
		perl -MPOSIX -e 'my $me = $ENV{ME}; $) = "$me $me"; setgid($me) or die; setuid($me) or die;
			$< == $me && $> == $me && getegid() == $me or die "ids"; (stat)[4] == $me or die "owner" for "data", "/data";
			setuid(0) and die "regained"; open(F, ">data/f") or die; print "started\n"'
		become exec $ME grep CapEff /proc/self/status; grep CapEff /proc/self/status
END
		foreign`, "started\nCapEff:\t0000000000000000\nCapEff:\t00000000a80425fb\nforeign .\n"},
	"other users stay separate": {`inside <<'END'
		install -d -m 700 -o $ME mine; install -d -m 700 -o 7 /theirs; as() { setpriv --reuid $1 --regid $1 --clear-groups "${@:2}"; }
		as 7 ls mine 2>&1 || as $ME ls /theirs 2>&1 || as 7 become exec $ME id 2>&1 || as 7 chown $ME /theirs 2>&1 || as 7 stat -c %u /theirs
END`, "Permission denied", "Permission denied", "not permitted", "not permitted", "7\n"},
	"my group for another user": {`install -d -m 770 shared; inside -u 7:$UID <<<'touch shared/a; id -g'
		inside <<<'setpriv --reuid 7 --regid 7 --groups $ME touch shared/b; setpriv --reuid 7 --regid $ME --clear-groups touch shared/c'
		echo groups $(find shared -type f -gid $UID | sort); inside <<<'rm -r shared'`, "groups shared/a shared/c\n"},
	// The creator of a user namespace can enter it, and is root there. The request is NS_GET_OWNER_UID.
	"no other user can enter the owner's namespace": {`inside <<'END'
		for switch in "become exec $ME" "setpriv --reuid $ME" "setpriv --reuid 7 --regid $ME --clear-groups"; do
			$switch perl -e 'open(N, "/proc/self/ns/user"); ioctl(N, 0xb704, $uid = pack("L", 1)) or die; print unpack("L", $uid), " "'
		done | sed s/$ME/me/g
END`, "me me 0\n"},
	"a second sandbox": {`docker run --rm --gpus 1 "${options[@]}" debian sh -ec 'install -d -o $ME -m 700 d; become exec $ME touch d/f'
		c=$(docker run -d --gpus 1 "${options[@]}" debian sleep 1000)
		docker exec $c sh -ec 'install -d -o $ME -m 700 e; become exec $ME touch e/f'; docker rm -f $c >/dev/null; foreign`, "foreign .\n"},
}

//skerry:test needs=debian
func TestDockerClientsUserStaysTheOwner(t *testing.T) {
	t.Parallel()
	const largeUID = 1_500_000_123
	image := imagetest.Debian(t).With(t, become(t, "become", runtime.GOARCH), become(t, "become32", map[string]string{"amd64": "386", "arm64": "arm64"}[runtime.GOARCH]))
	sites := []dockertest.Users{dockertest.RootDaemon, dockertest.IDRange}
	for _, users := range sites {
		for _, uid := range suitetest.Share([]int{devtest.OrdinaryUID, largeUID}, users, sites) {
			t.Run(fmt.Sprint(users, "-", uid), func(t *testing.T) {
				s := dockertest.Config{Users: users, UID: uid, DevArgs: []string{"--fake-npus", "1"}}.Start(t)
				s.Load("debian:latest", image)
				for name, c := range ownerCases {
					t.Run(name, func(t *testing.T) { s.In(t).Expect(ownerPrelude+c[0], c[1:]...) })
				}
				if uid != largeUID { // no file or user of a container has that number
					t.Run("namesake", func(t *testing.T) { checkNamesake(s.In(t)) })
					t.Run("return-files", func(t *testing.T) { checkReturnFiles(s.In(t)) })
				}
			})
		}
	}
}

func become(t *testing.T, name, goarch string) imagetest.File {
	program := filepath.Join(t.TempDir(), name)
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", program, "testdata/become.go")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH="+goarch)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	content, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	return imagetest.Text("usr/bin/"+name, 0o755, string(content))
}

// checkNamesake uses an image that has a user with the owner's uid.
func checkNamesake(l *dockertest.Listener) {
	l.Expect(ownerPrelude+`printf 'FROM debian\nRUN groupadd -g %s me && useradd -m -u %s -g me me && install -m 600 /dev/null /secret && install -m 4755 /usr/bin/become /setuid\n' $UID $UID |
			docker build -q -t named - >/dev/null
		named() { docker run --rm "$@" 2>&1 || true; }
		named "${options[@]}" named su me -c 'touch ~/f f && echo home'
		named "${options[@]}" named setpriv --reuid me --regid me --init-groups sh -c 'touch ~me/f g && echo home'
		mkdir -m 777 open; c=$(docker run -d -v $PWD/open:/open named sleep 1000)
		docker exec $c install -d -o me -m 700 /app; docker exec -u me $c touch /app/f /open/f
		docker exec -u me $c cat /secret 2>&1 || docker exec -u me $c /setuid exec $UID cat /secret 2>&1 || true
		docker exec $c chown -R me:me /open; docker rm -f $c >/dev/null
		named -v $PWD/open:/open:ro named su me -c 'cat /secret'; foreign`,
		"home\nhome\n", "Permission denied", "Permission denied", "Permission denied", "foreign .\n")
}

// checkReturnFiles gives files the ids that the owner's numbers stood for in earlier releases.
func checkReturnFiles(l *dockertest.Listener) {
	l.Shell(ownerPrelude + `mkdir -p bind/{1..1500} outside; touch bind/{mixed,stranger,1/f} outside/f; ln -s $PWD/outside bind/link; ln -s /w/outside bind/inner
		inside <<<'install -o 1 -g 1 /dev/null bind/first'`)
	const script = `cd $0; old=$(($(stat -c %u bind/first) - 1 + $1)); chown -hR $old:$old bind/[0-9]* bind/link bind/inner outside; chmod 700 bind/1
		chgrp $old bind/mixed; chown 4242:4242 bind/stranger`
	if out, err := exec.CommandContext(l.T.Context(), "bash", "-ec", script, l.Dir, fmt.Sprint(l.UID)).CombinedOutput(); err != nil {
		l.T.Fatalf("%v: %s", err, out)
	}
	l.Expect(`docker run --rm -v $PWD/bind:/files -v $PWD:/w:ro debian /.skerry/init return-files
		echo foreign $(find . ! -uid $UID -o ! -gid $UID | sort).
		fails docker run --rm debian /.skerry/init return-files`,
		"files returned: 1504\nforeign ./bind/first ./bind/stranger ./outside ./outside/f.\n", "no writable, mounted bind")
}
