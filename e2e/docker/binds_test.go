package docker

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/suitetest"
)

const runOnce = `run() { docker run --rm "$@"; }; `

// mountCases have a script, and then the parts of its output. $OTHERS has another user's files, and $DEV is the directory of skerry dev.
var mountCases = map[string][]string{
	"live": {`truncate -s 17G large; c=$(docker run -d -v $PWD:/w $IMAGE sh -c 'until cat /w/f 2>&-; do sleep 0.1; done')
		echo live >g; mv g f; docker logs -f $c; docker start -a $c`, "live\nlive\n"},
	"owners": {`run -v $PWD:/w $IMAGE sh -c 'mkdir /w/d; echo root >/w/d/f'
		run -u $UID:$UID -v $PWD:/w $IMAGE sh -ec "[ \$(id -u) = $UID ]; echo owner | tee -a /w/d/f >/w/d/g"
		run -v $PWD:/w $IMAGE chown -R $UID:$UID /w/d; run -v $PWD:/w $IMAGE chgrp $UID /w/d/g; cat d/f; echo foreign $(find . ! -uid $UID -o ! -gid $UID).`, "root\nowner\nforeign .\n"},
	"rights": {`run -v $OTHERS:/o $IMAGE sh -c 'exec 2>&1; cat /o/secret; touch /o/new; chmod 777 /o; echo member >/o/group/f'
		cat $OTHERS/group/f; stat -c %u:%g $OTHERS/group/f`,
		"Permission denied", "Permission denied", "not permitted", fmt.Sprintf("member\n%d:%d\n", devtest.OrdinaryUID, dockertest.SharedGID)},
	"credentials": {`cp /etc/passwd $HOME/plain; echo '{}' >$SKERRY_CONTEXT
		run ${PARENTS:--v /tmp:/tmp} -e HOME -e DEV -e socket=${DOCKER_HOST#unix://} $IMAGE sh -c 'mv ~/.config ~/moved 2>&-
			echo found $(find ~ $socket $DEV/data -type s -o -type f -size +0 ! -name "*.lock" 2>&- | xargs -n1 basename).'
		ln -s ~/.config/skerry link; fails run -v $PWD/link:/c $IMAGE true`, "found plain.\n", "125 ", "Skerry's own data or credentials"},
	"replaced source": {`c=$(docker create -v $PWD/d:/d $IMAGE sh -c 'echo /d/*'); touch d/old; docker start -a $c
		mv d e; docker start -a $c; touch d/new; docker start -a $c; docker cp -q $c:/d/new .
		mv d f; ln -s ~/.config/skerry d; fails docker start -a $c; rm d; mv e d; docker start -a $c`, "/d/old\n/d/*\n/d/new\n", "credentials", "/d/old\n"},
	"chips": {`c=$(docker run -d --gpus 1 -u $UID:$UID -v $PWD:/w -v $OTHERS/group:/g $IMAGE sleep 1000)
		docker exec $c sh -c 'echo exec | tee /g/exec >/w/f'; run --gpus 1 -v $PWD:/w $IMAGE sh -c 'echo main >>/w/f'; cat f $OTHERS/group/exec`, "exec\nmain\nexec\n"},
}

// checkManyBinds is slow, so only one of the sites runs it in CI.
func checkManyBinds(t *testing.T, s dockertest.Site, users dockertest.Users, sites []dockertest.Users) {
	for _, name := range suitetest.Share([]string{"many"}, users, sites) {
		t.Run(name, func(t *testing.T) {
			s.In(t).Expect(runOnce+`for i in $(seq 300); do echo $i >$i; binds[i]=-v$PWD/$i:/in/$i:ro; done
				run ${binds[@]} $IMAGE sh -c 'cat /in/* | wc -l'`, "300\n")
		})
	}
}

func TestDockerClientsMountWithTheirUsersRights(t *testing.T) {
	t.Parallel()
	sites := []dockertest.Users{dockertest.RootDaemon, dockertest.OneID, dockertest.IDRange}
	for _, users := range sites {
		t.Run(string(users), func(t *testing.T) {
			s := dockertest.Config{Users: users, DevArgs: []string{"--fake-npus", "1"}}.Start(t)
			s.Env = append(s.Env, "OTHERS="+anotherUsersFiles(t), "DEV="+s.Machines.D.Dir)
			if users == dockertest.RootDaemon { // it does not mount /tmp, which is root's
				s.Env = append(s.Env, "PARENTS="+s.Shell(`echo -v $HOME:$HOME -v $DEV:$DEV`))
			}
			s.Shell(`docker pull -q $IMAGE`)
			for name, c := range mountCases {
				t.Run(name, func(t *testing.T) { s.In(t).Expect(runOnce+c[0], c[1:]...) })
			}
			checkManyBinds(t, s, users, sites)
			checkGroups(s, users)
			s.Expect(`docker rm -f $(docker create $IMAGE true >/dev/null; docker ps -aq); echo grants $(ls ~/.config/skerry/binds).`, "grants .\n")
			if log := s.Log.String(); strings.Count(log, "bind mounts are") != 1 || !strings.Contains(log, "are mounted") {
				t.Error("the listener must say once that it mounts")
			}
		})
	}
}

func checkGroups(s dockertest.Site, users dockertest.Users) {
	group := fmt.Sprint(dockertest.SharedGID)
	if users != dockertest.OneID {
		s.Expect(runOnce+`fails run -u 7:7 --group-add 8 -v $OTHERS/group:/g $IMAGE sh -c 'id -G >&2; touch /g/other'`, "1 7 8\n", "Permission denied")
	}
	if users == dockertest.RootDaemon {
		s.Expect(runOnce+`group=`+group+`; touch f; run -v $PWD:/w $IMAGE chgrp $group /w/f; stat -c group=%g f
			run -u 7 --group-add $group -v $OTHERS/group:/g $IMAGE touch /g/other`, "group="+group+"\n")
	}
	s.Shell(runOnce + `run -u $UID:$UID -v $OTHERS/group:/g $IMAGE touch /g/owner`)
}

func TestDockerClientsCopyWithTheirUsersRights(t *testing.T) {
	t.Parallel()
	s := siteWithCopies(t, dockertest.OneID)
	s.Expect(runOnce+`cd `+anotherUsersFiles(t)+`; fails run -v $PWD:/o:ro $IMAGE true
		fails run -v $PWD/group:/g $IMAGE sh -c 'echo mine >/g/protected'; cat group/protected`, "must be readable", "125 ", "belongs to another user", "\ntheirs\n")
}

func anotherUsersFiles(t *testing.T) string {
	dir := dockertest.TempDir(t, 0)
	const script = `cd $0; chmod 755 .; chgrp $1 .; install -m 600 /etc/passwd secret; install -d -o 4242 -g $1 -m 2770 group; echo theirs >group/protected; chmod 644 group/protected`
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", script, dir, fmt.Sprint(dockertest.SharedGID)).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

func TestDockerClientsCopyWhatTheRunnerCannotMount(t *testing.T) {
	t.Parallel()
	tree := dockertest.TempDir(t, dockertest.RootDaemon.UID())
	s := dockertest.Config{Users: dockertest.RootDaemon, Runner: "binds: {trees: [" + tree + "]}", Env: []string{"TREE=" + tree}}.Start(t)
	s.Expect(runOnce+`mkfifo $TREE/pipe pipe; ln -s $PWD $TREE/link
		run -v $TREE:/tree -v $PWD:/other $IMAGE sh -c 'touch /tree/f /other/f; echo /tree/p* /other/p*'; ls f $TREE/f
		fails skerry docker --binds mount -- docker run --rm -v $TREE/link:/w $IMAGE true
		fails skerry docker --binds both -- true`,
		"/tree/pipe /other/p*\n", "125 ", "binds.trees", "--binds auto", "use auto, mount or copy")
	devtest.WantInOrder(t, "the listener's log", s.Log.String(), "bind mounts are copied", "binds.trees", "bind mounts are mounted")
	wantNoInstance(s)
}

// The second listener has another directory at the same path, as on a login node.
func TestDockerClientsCopyADirectoryOfAnotherHost(t *testing.T) {
	t.Parallel()
	s := dockertest.Config{Users: dockertest.Root}.Start(t)
	s.Expect(`mkdir d; echo node >d/f
		unshare -rm sh -ec 'mount -t tmpfs none d; echo login >d/f
			skerry docker -- docker run -q --rm -v $PWD/d:/d $IMAGE sh -c "cat /d/f; echo result >/d/f" 2>&1; cat d/f'
		cat d/f`, "bind mounts are copied", "login\nskerry: 1 container; none was hit by the cluster\nresult\nnode\n")
}
