package devices

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// giveNodesToUser does what Ascend's installer does, whose user is usually the host's first.
func giveNodesToUser(t *testing.T, root string) {
	t.Helper()
	for _, node := range hostNodes(t, root) {
		if err := errors.Join(os.Chown(node, 1000, 1000), os.Chmod(node, 0o660)); err != nil {
			t.Fatal(err)
		}
	}
}

func hostNodes(t *testing.T, root string) (nodes []string) {
	t.Helper()
	names, _ := filepath.Glob(root + "/dev/*")
	for _, name := range names {
		if info, err := os.Stat(name); err == nil && info.Mode()&os.ModeCharDevice != 0 {
			nodes = append(nodes, name)
		}
	}
	if len(nodes) == 0 {
		t.Fatal("the site has no device nodes")
	}
	return nodes
}

// addUsers gives only the first user the uid of the nodes, and only the second their gid.
const addUsers = `printf '%s\n' root:x:0:0::/:/bin/sh owner:x:1000:2000::/:/bin/sh member:x:1001:2000::/:/bin/sh other:x:1002:2000::/:/bin/sh >/etc/passwd
	printf '%s\n' root:x:0: chips:x:1000:member users:x:2000: >/etc/group
	`

func TestUsersOpenChipsAfterSuAsUnderDocker(t *testing.T) {
	eachVendorSite(t, giveNodesToUser, func(t *testing.T, s vendorSite) {
		open := "for n in " + s.nodes + "; do true <>$n || exit; done"
		script := `for user in root owner member other; do su $user -c '` + open + `' 2>/dev/null && echo $user; done
			chmod 666 ` + s.nodes + ` 2>/dev/null || echo sealed`
		const want = "root\nowner\nmember\nsealed\n"

		x := s.Start(&skerryv1.InstanceSpec{Image: s.image, LeaseNpu: 1})
		x.Prints(addUsers, "")
		s.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, script, want)
		s.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1, User: "other"}, open+"; echo opened", "opened\n")
		s.Start(&skerryv1.InstanceSpec{Image: s.image, Npu: 1}).Prints(addUsers+script, want)

		for _, node := range hostNodes(t, s.root) {
			var st unix.Stat_t
			_, noACL := unix.Getxattr(node, "system.posix_acl_access", nil)
			if err := unix.Stat(node, &st); err != nil || st.Uid != 1000 || st.Gid != 1000 || st.Mode&0o777 != 0o660 || noACL == nil {
				t.Errorf("%s has changed: %+v, %v, %v", node, st, err, noACL)
			}
		}
	})
}

// With a bind mount, the client's uid stands for the container's root.
//
//skerry:test needs=docker
func TestDockerClientsOpenChipsAsTheOwnerOfABind(t *testing.T) {
	t.Parallel()
	root, config := ascendSite(t)
	giveNodesToUser(t, root)
	s := dockertest.Config{Users: dockertest.RootDaemon, UID: 1000, Runner: config}.Start(t)
	s.Machines.D.AwaitChips(t, "fff")
	s.Expect(`mkdir work
		for bind in "" "-v $PWD/work:/work"; do
			docker run --rm $bind --device /dev/davinci0 $IMAGE su app -c 'for n in /dev/davinci*; do true <>$n || exit; done; id -u'
		done`, "1000\n1000\n")
}

// A runner that is not root cannot create nodes, so only the documented remedy works there.
//
//skerry:test needs=docker
func TestDockerClientsOpenChipsOnARootlessRunner(t *testing.T) {
	t.Parallel()
	root, config := ascendSite(t)
	for _, node := range hostNodes(t, root) {
		if err := os.Chown(node, 1000, dockertest.SharedGID); err != nil {
			t.Fatal(err)
		}
	}
	config = strings.Replace(config, "scan: host, ", "", 1) // this daemon has a mount namespace of its own
	s := dockertest.Config{Users: dockertest.IDRange, Runner: config}.Start(t)
	s.Machines.D.AwaitChips(t, "fff")
	s.Expect(`open='for n in /dev/davinci*; do true <>$n || exit; done; id -u'
		c=$(docker run -d --device /dev/davinci0 $IMAGE sleep 1000)
		docker exec -u app $c sh -c "$open"
		fails docker exec $c su app -c "$open"`, "1000\n", "Permission denied")
}

// A copy would lose the operator's entries, so the instance gets the host's node.
func TestANodeWithAnACLIsNotCopied(t *testing.T) {
	t.Parallel()
	root, config := ascendSite(t)
	giveNodesToUser(t, root)
	const none = "\xff\xff\xff\xff"
	const acl = "\x02\x00\x00\x00" + "\x01\x00\x06\x00" + none + "\x02\x00\x06\x00\x07\x00\x00\x00" + // user::rw, user:7:rw
		"\x04\x00\x06\x00" + none + "\x10\x00\x06\x00" + none + "\x20\x00\x00\x00" + none // group::rw, mask::rw, other::-
	for _, node := range hostNodes(t, root) {
		if err := unix.Setxattr(node, "system.posix_acl_access", []byte(acl), 0); err != nil {
			t.Fatal(err)
		}
	}
	m := devtest.NewMachines(t, config)
	m.D.AwaitChips(t, "fff")
	x := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Bash(t)), Npu: 1})
	x.Prints(`true <>/dev/davinci_manager && echo root; su app -c 'true <>/dev/davinci_manager' 2>/dev/null || echo denied`, "root\ndenied\n")
}
