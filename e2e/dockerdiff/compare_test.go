package dockerdiff

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/rogpeppe/go-internal/txtar"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

var (
	firstSeed = flag.Uint64("first-seed", 1, "the first seed of generated scripts")
	seeds     = flag.Uint64("seeds", suitetest.Size[uint64](6, 100), "the number of generated scripts")
)

// script is a bash script for Docker's clients. It starts in an empty directory, and must succeed.
type script struct{ name, text string }

// sites are the kinds of site. In CI, each script runs on one of them with mounted binds, and on one with copied binds.
var sites = []dockertest.Users{dockertest.Root, dockertest.OneID, dockertest.RootDaemon}

//skerry:test needs=acl,docker,dockerd
func TestDockerClientsGetDockersResults(t *testing.T) {
	devtest.RequireOffline(t)
	full := "FULL=" + fullDirectory(t)
	docker := reference{dockertest.Reference(t, full), map[script]string{}}
	docker.shell.Load("box:latest", image(t))
	for _, users := range sites {
		for _, binds := range []string{"mount", "copy"} {
			t.Run(string(users)+"-"+binds, func(t *testing.T) {
				site := dockertest.Config{Users: users, Env: []string{"SKERRY_DOCKER_BINDS=" + binds, full}}.Start(t)
				site.Load("box:latest", image(t))
				for _, s := range slices.Concat(fixedScripts(t, users, binds), generatedScripts(users, binds)) {
					t.Run(s.name, func(t *testing.T) { s.compare(t, docker.result(t, s), site.In(t)) })
				}
			})
		}
	}
}

// reference runs each script only once.
type reference struct {
	shell   *dockertest.Listener
	results map[script]string
}

func (r reference) result(t *testing.T, s script) string {
	if _, known := r.results[s]; !known {
		result, err := s.run(r.shell.In(t))
		if err != nil {
			t.Fatalf("with Docker: %v\n%s\nThe script:\n%s", err, result, s.text)
		}
		r.results[s] = result
	}
	return r.results[s]
}

func (s script) compare(t *testing.T, want string, shell *dockertest.Listener) {
	got, err := s.run(shell)
	if got != want || err != nil {
		t.Errorf("error: %v\n%s\nThe script:\n%s", err, diff.Diff("Docker", []byte(want), "Skerry", []byte(got)), s.text)
	}
}

const prelude = `set -euo pipefail
umask 022
export LC_ALL=C
trap 'docker ps -aq | xargs -r docker rm -f >/dev/null; docker volume ls -q | xargs -r docker volume rm >/dev/null' EXIT
status() { "$@" && echo "exit 0" || echo "exit $?"; }
quiet() { "$@" >/dev/null; }
serve() { quiet docker run -d --stop-signal KILL --name "$@" box sleep 3000; }
`

// run returns all that is compared, as text.
func (s script) run(shell *dockertest.Listener) (string, error) {
	var stderr strings.Builder
	cmd := shell.Command(shell.T.Context(), fmt.Sprint("OWNER=", devtest.OrdinaryUID), fmt.Sprint("GROUP=", dockertest.SharedGID), "bash", "-c", prelude+s.text)
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	return fmt.Sprintf("%s== standard error\n%s== files\n%s", stdout, &stderr, describeTree(shell.T, shell.Dir, shell.UID)), err
}

func fixedScripts(t *testing.T, users dockertest.Users, binds string) (scripts []script) {
	archive, err := txtar.ParseFile("testdata/cases.txtar")
	check(t, err)
	applies := map[string]bool{"": true, "mount": binds == "mount", "copy": binds == "copy", "range": users != dockertest.OneID, "owner": keepsOwner(users, binds)}
	share := suitetest.Share(archive.Files, users, sitesFor(binds))
	for _, f := range archive.Files {
		name, condition, _ := strings.Cut(f.Name, " if ")
		wanted, known := applies[condition]
		if !known {
			t.Fatalf("%s: unknown condition", f.Name)
		}
		needsCertainSites := condition == "range" || condition == "owner"
		inShare := slices.ContainsFunc(share, func(g txtar.File) bool { return g.Name == f.Name })
		if wanted && (inShare || needsCertainSites) {
			scripts = append(scripts, script{name, string(f.Data)})
		}
	}
	return scripts
}

// sitesFor has another order for copies, so that a script meets two kinds of site.
func sitesFor(binds string) []dockertest.Users {
	if binds == "copy" {
		return slices.Concat(sites[1:], sites[:1])
	}
	return sites
}

func allSeeds() (all []uint64) {
	for i := range *seeds {
		all = append(all, *firstSeed+i)
	}
	return all
}

// keepsOwner reports whether a bind belongs to the user's uid in the container, as with a root Docker daemon, and not to root.
func keepsOwner(users dockertest.Users, binds string) bool {
	return users == dockertest.RootDaemon && binds == "copy"
}

// keepFileCapabilities lets the container's root use another owner's files like its own.
var keepFileCapabilities = strings.NewReplacer("--cap-drop ALL", "--cap-drop ALL --cap-add CHOWN --cap-add DAC_OVERRIDE --cap-add FOWNER", "--cap-drop CHOWN", "--cap-drop KILL")

func generatedScripts(users dockertest.Users, binds string) (scripts []script) {
	for _, seed := range suitetest.Share(allSeeds(), users, sitesFor(binds)) {
		text := generate(seed, binds == "mount")
		if keepsOwner(users, binds) {
			text = keepFileCapabilities.Replace(text)
		}
		scripts = append(scripts, script{fmt.Sprint("seed", seed), text})
	}
	return scripts
}

// image has Debian's link /var/run, and files in /data that a mount hides or a volume receives.
func image(t *testing.T) imagetest.Image {
	return imagetest.Bash(t).With(t, imagetest.Program(t, "flock")...).With(t,
		imagetest.Dir("run", 0o755, 0), imagetest.Dir("var", 0o755, 0), imagetest.Symlink("var/run", "/run"),
		imagetest.Dir("data", 0o755, 0), imagetest.Text("data/f", 0o644, "image\n"), imagetest.Dir("data/sub", 0o750, 0))
}

// fullDirectory returns a directory in which any user can create files, but write no data.
func fullDirectory(t *testing.T) string {
	dir := dockertest.TempDir(t, 0)
	suitetest.Require(t, "the right to mount", syscall.Mount("none", dir, "tmpfs", 0, "nr_blocks=1"))
	t.Cleanup(func() { check(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	check(t, os.WriteFile(dir+"/filler", []byte{1}, 0o644))
	return dir
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
