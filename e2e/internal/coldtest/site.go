// Package coldtest runs a cluster in which one runner loads all its images on demand from another.
package coldtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The runners of a Site. The lender is a storage runner.
const (
	Lender   = "lender"
	Borrower = "borrower"
)

// User says who runs a daemon. Its values can name subtests.
type User string

// The ordinary user is devtest.OrdinaryUID.
const (
	Root    User = "root"
	OneID   User = "one-id"
	IDRange User = "id-range"
)

// Config returns a runner's configuration under which even small images load on demand, and stay incomplete.
// more is the rest of it, and may have "images: {...}".
func Config(more string) string {
	const section, keys = "images: {", "on_demand_min_bytes: 0, background_copy: false, "
	if !strings.Contains(more, section) {
		more += "\n" + section + "}"
	}
	return strings.Replace(more, section, section+keys, 1) + "\n"
}

// Site is a coordinator with its runners.
type Site struct{ *devtest.Apart }

// Start starts the Lender and the Borrower, each with more configuration.
func Start(t *testing.T, user User, lender, borrower string) Site {
	t.Helper()
	s := Site{devtest.NewApart(t, "")}
	s.Join(Lender, Root, "storage_only: true\n"+lender)
	s.Join(Borrower, user, Config(borrower))
	return s
}

// RequireFUSE is for tests that start their runners without Join.
func RequireFUSE(t *testing.T) {
	t.Helper()
	_, err := os.Stat("/dev/fuse")
	if os.Geteuid() != 0 {
		err = os.ErrPermission
	}
	suitetest.Require(t, "root and /dev/fuse", err)
}

// asUser mounts the programs where the user can reach them.
const asUser = `data=$0 uid=$1 user=$2 bin=${3%/*}
shift 3
mkdir -p "$data" "$data-bin"
chown "$uid:$uid" "$data" "$data".yaml "$data".token
mount --bind "$bin" "$data-bin"
add() { echo "$2" | cat /etc/$1 - >"$data-$1"; mount --bind "$data-$1" /etc/$1; }
add passwd "ordinary:x:$uid:$uid::/:/bin/sh"
[ "$user" != id-range ] || for file in subuid subgid; do add $file "$uid:1173741824:65536"; done
mount -t tmpfs -o mode=755 none /dev/net
mknod -m 666 /dev/net/tun c 10 200
cd /
exec setpriv --reuid "$uid" --regid "$uid" --clear-groups "$data-bin/runnerd" "$@"`

// Join starts a runner, and waits for it.
func (s Site) Join(name string, user User, config string) {
	s.T.Helper()
	RequireFUSE(s.T)
	var wrapper []string
	if user != Root {
		s.OnHost("chmod 755 ..")
		wrapper = append(devtest.WithFUSE(), "sh", "-ec", asUser, filepath.Join(s.Dir, name), strconv.Itoa(devtest.OrdinaryUID), string(user))
	}
	s.More = map[string]string{name: config}
	s.Node(name, wrapper...)
	s.Up(name)
}

// Reload replaces text in a runner's configuration. It does not wait for the effect.
func (s Site) Reload(name, from, to string) {
	s.T.Helper()
	s.OnHost(fmt.Sprintf("sed -i 's/%s/%s/' %s.yaml; kill -HUP %d", from, to, name, s.Nodes[name].Cmd.Process.Pid))
}

// Owner returns the clients of a token.
func (s Site) Owner(token string) devtest.ImageOwner {
	m := s.Machines(s.T, token)
	return devtest.ImageOwner{Client: m.Client(), T: s.T, Images: rpc.NewImageServiceClient(m.HTTP()), Instances: m.API()}
}

// Incomplete reports whether a runner loads an image on demand. With an empty name, any of the owner's counts.
func Incomplete(owner devtest.ImageOwner, image, runner string) bool {
	owner.T.Helper()
	images := devtest.Succeed(owner.T, owner.Images.ListImages, &skerryv1.ListImagesRequest{Image: image}).Images
	return slices.ContainsFunc(images, func(i *skerryv1.Image) bool { return slices.Contains(i.IncompleteOn, runner) })
}

// WantIncomplete ends the test unless the image is Incomplete.
func WantIncomplete(owner devtest.ImageOwner, image, runner string) {
	owner.T.Helper()
	if !Incomplete(owner, image, runner) {
		owner.T.Fatalf("%s does not load %q on demand: %q", runner, image, owner.Where(image))
	}
}
