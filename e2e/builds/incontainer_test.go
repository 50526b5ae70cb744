//go:build docker

package builds

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

// The options come from the doctor's output in a container that has none.
func TestDoctorsAdviceWorksInDocker(t *testing.T) {
	l := dockertest.Reference(t, "BIN="+devtest.BinDir, "ARCHIVE="+imagetest.Busybox(t).ArchiveFile(t, ""))
	image := imagetest.Debian(t)
	bwrap := imagetest.Program(t, "bwrap")[0] // Debian has its libraries
	bwrap.Name = "usr/bin/bwrap"
	l.Load("runner:1", image.With(t, bwrap))
	l.Shell(`mkdir -m 755 programs; install -m 755 "$BIN"/{skerry,skerry-dev,runnerd,runnerd-shim} programs; install -m 644 "$ARCHIVE" programs/box.tar`)
	const work = `sh -ec 'runnerd doctor
		skerry dev --data /var/tmp/data --ready-file /tmp/ready >&2 &
		until [ -e /tmp/ready ]; do kill -0 $!; sleep 0.1; done
		skerry sh "echo a command"
		skerry image load --name box /usr/local/bin/box.tar
		skerry sh --instance $(skerry instance start --image box) "echo an instance"'`
	for _, user := range []string{"1000:1000", "0:0"} {
		run := func(options []string) string {
			return `docker run --rm --network none -e HOME=/tmp -e SKERRY_RUNNERD_DATA_DIR=/var/tmp/data -v /var/tmp -v "$PWD/programs:/usr/local/bin:ro" --user ` + user + " " + strings.Join(options, " ") + " runner:1 "
		}
		advice := l.Shell("fails " + run(nil) + "runnerd doctor")
		options := regexp.MustCompile(`--(security-opt|user) [\w=:]+`).FindAllString(advice, -1)
		masked := slices.DeleteFunc(slices.Clone(options), func(o string) bool { return strings.Contains(o, "systempaths") })
		l.Expect("fails "+run(masked)+"runnerd doctor", "MISSING proc-mount", "systempaths=unconfined")
		l.Expect("fails "+run(append(options, "--user 0:0"))+"runnerd doctor", "MISSING launch", "--user 1000")
		l.Expect(run(options)+work, "This host can run sandboxes", "a command", "an instance")
	}
}
