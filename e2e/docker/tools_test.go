//go:build harness

package docker

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

// toolPath is made by deploy/scripts/setup.sh docker-tools.
const toolPath = "/opt/skerry-tools/docker-tools/bin:/opt/skerry-tools/node/bin:/opt/skerry-tools/devcontainer/node_modules/.bin"

// TestToolsThatMountDirectories runs published tools as an ordinary user. Each has an archive in testdata/tools,
// whose comment is a script that must print the archive's file "want".
func TestToolsThatMountDirectories(t *testing.T) {
	for dir := range strings.SplitSeq(toolPath, ":") {
		_, err := os.Stat(dir)
		suitetest.Require(t, "what deploy/scripts/setup.sh docker-tools installs", err)
	}
	for _, users := range []dockertest.Users{dockertest.RootDaemon, dockertest.OneID} {
		t.Run(string(users), func(t *testing.T) {
			s := dockertest.Config{Users: users}.Start(t)
			s.Load("localhost/debian:12", imagetest.Debian(t))
			for _, tool := range []string{"cwltool", "devcontainer", "testcontainers", "openhands"} {
				t.Run(tool, func(t *testing.T) { runTool(t, s.In(t), tool) })
			}
		})
	}
}

// runWithAccount gives the user a name in a private /etc/passwd, because tools look it up.
func runWithAccount(shell *dockertest.Listener, script string) string {
	const login = `umask 022
		{ cat /etc/passwd; echo "tester:x:$1:$1::$HOME:/bin/sh"; } >"$0"
		mount --bind "$0" /etc/passwd
		exec setpriv --reuid "$1" --regid "$1" --clear-groups bash -euo pipefail -c "$2"`
	root := &dockertest.Listener{T: shell.T, Dir: shell.Dir, Env: shell.Env}
	return root.Run("unshare", "--mount", "sh", "-ec", login, shell.T.TempDir()+"/passwd", strconv.Itoa(shell.UID), script)
}

func runTool(t *testing.T, shell *dockertest.Listener, tool string) {
	archive, err := txtar.ParseFile("testdata/tools/" + tool + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range archive.Files {
		shell.Run("sh", "-ec", `umask 022; mkdir -p "$(dirname "$0")"; printf %s "$1" >"$0"`, f.Name, string(f.Data))
	}
	want := shell.Run("cat", "want")
	if got := runWithAccount(shell, "PATH="+toolPath+":$PATH\n"+string(archive.Comment)); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
	if foreign := shell.Shell("find . ! -uid $(id -u)"); foreign != "" {
		t.Errorf("the user does not own:\n%s", foreign)
	}
}
