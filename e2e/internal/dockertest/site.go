package dockertest

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

// Site is a listener with its own skerry dev and registry.
type Site struct {
	*Listener
	Machines devtest.Machines
	Registry imagetest.Registry
}

// Users says who runs the parts of a site. Its values can name subtests.
type Users string

// The ordinary user is devtest.OrdinaryUID, who is also in SharedGID.
const (
	// Root runs everything as the test's user.
	Root Users = "root"
	// RootDaemon runs the listener and the clients as the ordinary user.
	RootDaemon Users = "root-daemon"
	// OneID also runs skerry dev as that user.
	OneID Users = "one-id"
	// IDRange is OneID with a subuid range.
	IDRange Users = "id-range"
)

// UID returns that of the clients, as Listener.UID has it.
func (u Users) UID() int {
	if u == RootDaemon || u == OneID || u == IDRange {
		return devtest.OrdinaryUID
	}
	return 0
}

// Config describes a site. All fields are optional.
type Config struct {
	Users Users
	// UID replaces devtest.OrdinaryUID as the ordinary user's.
	UID int
	// Runner is more of runnerd.yaml.
	Runner string
	// DevArgs are for skerry dev, and Args for the listener.
	DevArgs, Args []string
	// Env has more variables of the listener and the clients.
	Env []string
	// Emulate makes the runner offer imagetest.Foreign.
	Emulate bool
	// Wrapper is a command of root that executes an ordinary user's skerry dev, or that of RootDaemon.
	Wrapper []string
}

// New is Config.Start for the test's user.
func New(t *testing.T, runnerConfig string, devArgs []string, args ...string) Site {
	t.Helper()
	return Config{Runner: runnerConfig, DevArgs: devArgs, Args: args}.Start(t)
}

// Start starts a site. Scripts have the registry's imagetest.Bash in $IMAGE.
func (c Config) Start(t *testing.T) Site {
	t.Helper()
	startDev := devtest.NewMachines
	c.UID = cmp.Or(c.UID, c.Users.UID())
	if c.UID != 0 {
		requireRoot(t)
		startDev = c.startDev
	}
	r := imagetest.StartRegistry(t, false)
	images := r.Config()
	if c.Emulate {
		images = imagetest.Emulating(t, images)
	}
	m := startDev(t, images+"\n"+c.Runner, append([]string{"--listen", suitetest.FreeAddress(t)}, c.DevArgs...)...)
	env := []string{"SKERRY_ENDPOINT=" + m.D.Ready.Endpoint, "SKERRY_TOKEN=" + m.Token, "IMAGE=" + r.Push(t, "box:1", imagetest.Bash(t))}
	return Site{ListenAs(t, c.UID, append(env, c.Env...), c.Args...), m, r}
}

// devScript runs in a mount namespace that receives the test's later mounts only where they are shared.
// It gives the user an account, and opens the TUN device to all users, as most distributions do.
const devScript = `dir=$0 uid=$1 group=$2 users=$3 bin=${4%/*}
shift 4
add() { echo "$2" | cat /etc/$1 - >"$dir/$1"; mount --bind "$dir/$1" /etc/$1; }
add passwd "ordinary:x:$uid:$uid::/:/bin/sh"
add group "shared:x:$group:ordinary"
case $users in
root-daemon) SUDO_UID=$uid exec "$bin/skerry" "$@" ;; # as with sudo, it trusts the directory of that user
id-range) for file in subuid subgid; do add $file "$uid:1173741824:65536"; done ;;
esac
cp --remove-destination "$bin"/{skerry,skerry-dev,runnerd-shim} "$dir"
mount -t tmpfs -o mode=755 none /dev/net
mknod -m 666 /dev/net/tun c 10 200
exec setpriv --reuid "$uid" --regid "$uid" --groups "$group" "$dir/skerry" "$@"`

func (c Config) startDev(t *testing.T, runnerConfig string, args ...string) devtest.Machines {
	t.Helper()
	dir := TempDir(t, 0)
	config := devtest.WriteFile(t, dir+"/runnerd.yaml", runnerConfig)
	give(t, dir, c.UID)
	d := &devtest.Dev{T: t, Dir: dir, Args: append(args, "--runner-config", config),
		Wrapper: []string{"unshare", "--mount", "--propagation", "slave", "bash", "-ec", devScript, dir, strconv.Itoa(c.UID), strconv.Itoa(SharedGID), string(c.Users)}}
	d.Wrapper = slices.Concat(c.Wrapper, d.Wrapper)
	t.Cleanup(func() {
		d.Kill()
		d.RemoveData(dir)
		if t.Failed() {
			t.Logf("skerry dev said:\n%s", d.Log.String())
		}
	})
	d.Start()
	return d.Machines(t, d.Ready.Token)
}

func requireRoot(t *testing.T) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
}
