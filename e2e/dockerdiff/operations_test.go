package dockerdiff

import (
	"slices"
	"strconv"
	"strings"
)

// defineReport defines the filter for an operation's output. It sorts, because file systems list directories in different orders.
const defineReport = `report() { sort | sed "s/^/$1: /"; }`

// names are the files in a directory that operations choose from. Some do not exist at first, and one is Latin-1.
var names = []string{"f", "f", "g", "new", "sub", "sub/f", "sub/new", "sub/deep", "link", `"a b"`, ".hidden", `$(printf "caf\351")`}

// In an operation, @A and @B are paths, @D is the top of a mount, and @N is a number.
// The client runs on the host, so a link must never lead out of its directory. No operation takes a right
// from a file's owner, because only Docker's client is always root.
var (
	commonOperations = []string{
		"echo @N >@A", "echo @N >>@A", "seq @N >@A", ": >@A", "rm @A", "rm -r @A", "mkdir -p @A", "rmdir @A", "mv @A @B", "cp @A @B",
		"ln -sfn g @A", "ln -sn absent @A", "chmod +x @A", "chmod go= @A", "chmod g+w @A", "touch -d @@N @A",
		"rm -rf @A; mkdir @A; echo @N >@A/f", "rm -rf @A; echo @N >@A", "echo @N >@D/part; mv @D/part @A",
	}
	containerOperations = []string{"md5sum @A", "truncate -s @N @A", "cp -a @A /tmp/saved@N; cp -a /tmp/saved@N @B", "mv @A /tmp/", "rmdir @D", "mv @D @D.old", "rm -rf @D/*"}
	mountOperations     = []string{"ln @A @B", "mkfifo @D/pipe"}
)

func (g *generator) inContainer(c container) string {
	choices := slices.Concat(commonOperations, containerOperations)
	if g.realMounts {
		choices = append(choices, mountOperations...)
	}
	operation := g.fill(g.pick(choices...), c.dirs, c.files)
	return "{ " + operation + "; echo exit $?; } 2>&1 | report $LINENO"
}

func (g *generator) onClient() {
	for range g.random.IntN(4) {
		g.line("{", g.fill(g.pick(commonOperations...), clientDirs, nil)+"; } 2>&1 || echo client: exit $?")
	}
}

func (g *generator) fill(operation string, dirs, files []string) string {
	path := func() string {
		if len(files) > 0 && g.oneIn(6) {
			return g.pick(files...)
		}
		return g.pick(dirs...) + "/" + g.pick(names...)
	}
	return strings.NewReplacer("@A", path(), "@B", path(), "@D", g.pick(dirs...), "@N", strconv.Itoa(1+g.random.IntN(50_000))).Replace(operation)
}
