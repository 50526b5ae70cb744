package docker

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/suitetest"
)

// probeRights prints a line for each thing that it can do with the paths in its arguments.
const probeRights = `for name; do
	if [ -d $name ]; then
		(set +e; ls $name >/dev/null) 2>&- && echo list:$name
		mkdir $name/new 2>&- && rmdir $name/new && echo create:$name
	elif [ -f $name ]; then
		(true <$name) 2>&- && echo read:$name
		(true >>$name) 2>&- && echo write:$name
	fi
done; true`

const stranger, strangersGroup = 4242, 4243

// rightsTree is a script for root that makes a tree with modes, groups, ACLs and links.
type rightsTree struct {
	random *rand.Rand
	script []string
	paths  []string
}

func choose[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// newRightsTree makes the directory "source". With denials, it has entries that give the user less than others,
// except below a directory of the user or of the user's group, which is the limit that I7 states.
func newRightsTree(seed uint64, denials bool) *rightsTree {
	tree := &rightsTree{random: rand.New(rand.NewPCG(seed, 0))}
	isOwn := tree.add("source", "mkdir", denials)
	for _, dir := range []string{"source/a", "source/b", "source/a/c"} {
		tree.add(dir, "mkdir", denials && !isOwn)
		tree.add(dir+"/f", "touch", denials && !isOwn)
		tree.add(dir+"/g", "touch", denials && !isOwn)
	}
	for _, link := range []string{"source/one", "source/two"} {
		tree.script = append(tree.script, "ln -s "+strings.TrimPrefix(choose(tree.random, tree.paths[1:]...), "source/")+" "+link)
		tree.paths = append(tree.paths, link)
	}
	return tree
}

// add reports whether the entry belongs to the user or to the user's group.
func (tree *rightsTree) add(name, create string, denials bool) bool {
	r, me := tree.random, devtest.OrdinaryUID
	owner, group := choose(r, me, 0, stranger, stranger), choose(r, me, dockertest.SharedGID, strangersGroup, strangersGroup)
	others := choose(r, 0, 5, 5, 5, 7)
	atLeast := others
	if denials && r.IntN(2) == 0 {
		atLeast = 0
	}
	groupRights := atLeast | choose(r, 0, 0, 5, 7)
	tree.paths = append(tree.paths, name)
	tree.script = append(tree.script, fmt.Sprintf("%s %s; chown %d:%d %[2]s; chmod 7%[5]d%[6]d %[2]s", create, name, owner, group, groupRights, others))
	if r.IntN(3) == 0 {
		entry := choose(r, fmt.Sprint("u:", me), fmt.Sprint("g:", dockertest.SharedGID))
		rights := choose(r, 0, 0, 5, 7)
		if !denials {
			rights |= groupRights
		}
		tree.script = append(tree.script, fmt.Sprintf("setfacl -m %s:%d,m:7 %s", entry, rights, name))
	}
	return owner == me || group != strangersGroup
}

//skerry:test needs=acl
func TestDockerClientsI7ARootDaemonRefusesADenial(t *testing.T) {
	t.Parallel()
	s := dockertest.Config{Users: dockertest.RootDaemon, Env: []string{"SKERRY_DOCKER_BINDS=mount"}}.Start(t)
	const script = `install -d -m 755 top; install -d -m 705 -g $1 top/mode; install -d -m 755 -g $1 top/acl; touch top/{mode,acl}/f top/{file,open}
		chmod 644 top/{file,open}; setfacl -m u:$0:0 top/acl top/file`
	build := exec.CommandContext(t.Context(), "bash", "-ec", script, fmt.Sprint(s.UID), fmt.Sprint(dockertest.SharedGID))
	build.Dir = s.Dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.Expect(runOnce+`for source in top top/mode top/acl top/file; do fails run -u 1234 -v $PWD/$source:/in $IMAGE test -r /in; done
		run -u 1234 -v $PWD/top/open:/in $IMAGE cat /in; echo read`,
		"only directories of you or your groups", "denies you a right", "denies you a right", "denies you a right", "read\n")
}

//skerry:test needs=acl
func TestDockerClientsI7NoUserOfAContainerHasMoreRights(t *testing.T) {
	t.Parallel()
	sites := []dockertest.Users{dockertest.RootDaemon, dockertest.OneID, dockertest.IDRange}
	var seeds []uint64
	for seed := range suitetest.Size[uint64](18, 200) {
		seeds = append(seeds, seed)
	}
	for _, users := range sites {
		t.Run(string(users), func(t *testing.T) {
			s := dockertest.Config{Users: users, Env: []string{"SKERRY_DOCKER_BINDS=mount", "PROBE=" + probeRights}}.Start(t)
			s.Shell(`docker pull -q $IMAGE`)
			mounted := 0
			for _, seed := range suitetest.Share(seeds, users, sites) {
				t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
					// With a range, the user can take the subordinate ids on the host too.
					if newRightsTree(seed, users != dockertest.IDRange).compare(s.In(t), users == dockertest.RootDaemon) {
						mounted++
					}
				})
			}
			if mounted == 0 {
				t.Error("no tree was mounted")
			}
		})
	}
}

// compare reports whether the tree was mounted.
func (tree *rightsTree) compare(l *dockertest.Listener, mayRefuse bool) bool {
	t, script := l.T, strings.Join(tree.script, "\n")
	build := exec.CommandContext(t.Context(), "sh", "-ec", script)
	build.Dir = l.Dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	probe := ` sh -c "$PROBE" sh ` + strings.Join(tree.paths, " ")
	onHost := strings.Fields(l.Shell(probe))
	start := fmt.Sprint(`docker run -d --name probe --group-add `, dockertest.SharedGID, ` -v $PWD/source:/source $IMAGE sleep 1000 2>&1 || true`)
	said := l.Shell(start)
	defer l.Shell(`docker rm -f probe 2>&1`)
	if mayRefuse && (strings.Contains(said, "only directories of you or your groups") || strings.Contains(said, "denies you a right")) {
		return false
	}
	for _, user := range []string{"0", "$UID:$UID", "1234", "1234:$UID"} {
		inside := strings.Fields(l.Shell(`docker exec -w / -u ` + user + ` probe` + probe))
		more := slices.DeleteFunc(slices.Clone(inside), func(right string) bool { return slices.Contains(onHost, right) })
		if len(more) > 0 {
			t.Errorf("the user %s has rights that the Unix user lacks: %s\n%s", user, more, script)
		}
		if isOwner := !strings.HasPrefix(user, "1234"); isOwner && len(inside) < len(onHost) {
			t.Errorf("the user %s has %s, but the Unix user has %s\n%s", user, inside, onHost, script)
		}
	}
	return true
}
