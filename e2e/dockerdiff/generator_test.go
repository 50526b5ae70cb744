package dockerdiff

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// generator writes a script in which containers and the client change the same few files.
type generator struct {
	random *rand.Rand
	// realMounts also allows what a copy does not promise: hard links, pipes and overlapping sources.
	realMounts bool
	text       strings.Builder
}

// clientDirs are the sources of binds.
var clientDirs = []string{"one", "two", "three"}

const makeClientFiles = `for dir in one two three; do
	mkdir -p $dir/sub/deep
	for name in f g sub/f sub/deep/g 'a b'; do echo "$dir/$name" >"$dir/$name"; done
	ln -s f $dir/link
done
echo single >single
`

func generate(seed uint64, realMounts bool) string {
	g := &generator{random: rand.New(rand.NewPCG(seed, 0)), realMounts: realMounts}
	g.text.WriteString(makeClientFiles)
	lifecycles := []func(container){g.runOnce, g.startTwice, g.execAndRestart}
	for range 2 {
		lifecycles[g.random.IntN(len(lifecycles))](g.container())
		g.onClient()
	}
	return g.text.String()
}

func (g *generator) pick(choices ...string) string { return choices[g.random.IntN(len(choices))] }

func (g *generator) oneIn(n int) bool { return g.random.IntN(n) == 0 }

func (g *generator) line(words ...string) { g.text.WriteString(strings.Join(words, " ") + "\n") }

func (g *generator) runOnce(c container) {
	g.line("status docker run --rm", c.flags, "box", g.command(c))
}

func (g *generator) startTwice(c container) {
	g.line("quiet docker create --name job", c.flags, "box", g.command(c))
	g.line("status docker start -a job")
	g.onClient()
	g.line("status docker start -a job")
	g.line("docker rm -v job")
}

func (g *generator) execAndRestart(c container) {
	g.line("serve job", c.flags)
	g.line("status docker exec job", g.command(c))
	g.onClient()
	if g.oneIn(2) {
		g.line("docker restart job")
	}
	g.line("status docker exec job", g.command(c))
	g.line(g.pick("docker rm -f job", "docker stop job; docker rm job"))
}

// container is a choice of mounts and options.
type container struct {
	flags string
	// dirs and files are the targets of its mounts.
	dirs, files []string
	// probes are commands that show the effects of its options.
	probes []string
}

var options = []struct{ flag, probe string }{
	{"--read-only", "touch /new /dev/shm/new"},
	{"--cap-drop ALL", "grep -E ^Cap[EB] /proc/self/status"},
	{"--cap-drop CHOWN --cap-drop net_raw", "grep -E ^Cap[EB] /proc/self/status"},
	// The reference sometimes raises a soft nofile to the hard limit.
	{"--ulimit nofile=300 --ulimit msgqueue=200:300", "ulimit -Sn; ulimit -Hn; ulimit -Sq; ulimit -Hq"},
	{"--cpu-shares 512", "true"},
	{"--init", "umask"},
	{"--hostname node -e MODE=eval", "env | sort"},
	{"--workdir /data", "pwd"},
	{"--network none", "true"},
}

// container avoids the directories of the image's other users, because one id does not separate users.
func (g *generator) container() container {
	var c container
	sources := g.random.Perm(len(clientDirs))
	for i, target := range []string{"/data", g.pick("/out", "/var/run/app", "/srv/app/work"), g.pick("/data/nested", "/in")} {
		source := clientDirs[sources[i]]
		if g.realMounts && g.oneIn(5) {
			source = g.pick(clientDirs...)
		}
		// Docker cannot create the nested mount point in a read-only /data.
		c.flags += " " + g.mount(source, target, i > 0 && g.oneIn(5))
		c.dirs = append(c.dirs, target)
	}
	if g.oneIn(3) {
		target := g.pick("/etc/app.conf", "/etc/os-release", "/etc/hosts")
		c.flags += " -v $PWD/single:" + target + g.pick("", ":ro")
		c.files = append(c.files, target)
	}
	for _, option := range options {
		if g.oneIn(5) {
			c.flags += " " + option.flag
			c.probes = append(c.probes, option.probe)
		}
	}
	return c
}

func (g *generator) mount(source, target string, readOnly bool) string {
	short, long := "", ""
	if readOnly {
		short, long = ":ro", ",readonly"
	}
	if g.oneIn(4) {
		// A tmpfs has a mode, because Docker's default changes from 1777 to 755 at the second start. Skerry's stays.
		return g.pick("-v "+source+":"+target+short, "-v "+target, "--tmpfs "+target+":mode=755"+strings.ReplaceAll(short, ":", ","), "-v $PWD/missing-"+source+":"+target+short)
	}
	return g.pick("-v $PWD/"+source+":"+target+short, "--mount type=bind,src=$PWD/"+source+",dst="+target+long)
}

// command changes files, and prints what the container then sees.
func (g *generator) command(c container) string {
	lines := slices.Concat([]string{defineReport}, c.probes)
	for range 10 + g.random.IntN(15) {
		lines = append(lines, g.inContainer(c))
	}
	all := strings.Join(slices.Concat(c.dirs, c.files), " ")
	lines = append(lines, "find "+all+` -exec stat -c "%N %A" {} + | sort`, "find "+all+" -type f -exec md5sum {} + | sort", "exit "+g.pick("0", "0", "1", "42"))
	return fmt.Sprintf("bash -c '\n\t%s'", strings.Join(lines, "\n\t"))
}

func TestAScriptDependsOnlyOnItsSeed(t *testing.T) {
	first := generate(1, true)
	if first != generate(1, true) || first == generate(2, true) {
		t.Error("the seed does not determine the script")
	}
}
