package instances

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/tooltest"
)

// withApptainer starts a script that uses Apptainer and its mksquashfs.
const withApptainer = "export PATH=$PATH:/usr/sbin:" + tooltest.Dir + "/apptainer/bin APPTAINER_CONFIGDIR=$PWD/config APPTAINER_CACHEDIR=$PWD/cache APPTAINER_TMPDIR=$PWD APPTAINER_SILENT=true\n"

const sifDefinition = `Bootstrap: oci-archive
From: base.tar

%%setup
	cd "$APPTAINER_ROOTFS"
	mkdir -p opt/app/bin opt/app/empty opt/app/shared
	cd opt/app
	seq 100000 >large
	ln large hard
	ln -s ../app/large soft
	truncate -s 1M sparse
	echo end >>sparse
	echo 'echo tool' >bin/tool
	echo 'export SOURCED=yes' >profile
	touch 'a name with é'
	mkfifo fifo
	chmod 4755 bin/tool
	chmod 1777 shared
	chmod 640 profile

%%environment
	export APP=/opt/app
	export PATH="$APP/bin:$PATH" LD_LIBRARY_PATH=$APP/lib
	export GREETING="${GREETING:-"it's \"me\""}" EMPTY= LINES='a
b'
	NOT_EXPORTED=1
	if [ -d $APP/shared ]; then . $APP/profile; fi
	for file in $APP/s*; do export FOUND=$FOUND,${file##*/}; done
	%s

%%runscript
	printf '[%%s]' "$APP" "$LATE" "$@"
	exit 7

%%labels
	Author ann
`

const (
	// listFiles leaves out the sizes of directories, which depend on the file system.
	listFiles = `cd /; find opt bin .singularity.d/env .singularity.d/runscript | sort | while read -r f; do
		if [ -d "$f" ]; then stat -c '%n %A %Y' "$f"; else stat -c '%N %A %s %Y' "$f"; fi; [ ! -f "$f" ] || [ -L "$f" ] || md5sum "$f"; done
		[ opt/app/large -ef opt/app/hard ] && echo linked`
	listVariables = `for name in PATH LD_LIBRARY_PATH IMAGE APP GREETING EMPTY LINES NOT_EXPORTED SOURCED FOUND LATE; do eval "echo \"$name=\${$name-unset}\""; done`
)

func buildSIF(u devtest.ImageUser, name, moreEnvironment string) {
	u.T.Helper()
	devtest.WriteFile(u.T, filepath.Join(u.Dir, "def"), fmt.Sprintf(sifDefinition, moreEnvironment))
	u.Shell(withApptainer + "cp " + imagetest.Bash(u.T).ArchiveFile(u.T, "") + " base.tar; apptainer build " + name + " def")
}

// sameAsApptainer compares the output and the exit codes of two command lines.
func sameAsApptainer(u devtest.ImageUser, theirs, ours, part string) {
	u.T.Helper()
	want := u.Shell(withApptainer + theirs + " || echo exit $?")
	devtest.WantTexts(u.T, want, part)
	if got := u.Shell(ours + " || echo exit $?"); got != want {
		u.T.Errorf("%s printed\n%s\nbut %s printed\n%s", ours, got, theirs, want)
	}
}

//skerry:test needs=apptainer
func TestSIFRunsAsInApptainer(t *testing.T) {
	tooltest.Require(t, "apptainer")
	if os.Getuid() != 0 {
		t.Skip("not root: apptainer build needs root for a definition file")
	}
	t.Parallel()
	for name, c := range map[string]struct{ environment, shell, late string }{
		"variables from files":    {"export LATE=no", "skerry run --instance $id %s -- sh -c", "LATE=no"},
		"variables from programs": {`eval "$(echo 'export LATE=z' | tr z y)"; PATH=/$(basename /a/b):$PATH`, "skerry sh --instance $id %s", "LATE=y"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := devtest.NewImageUser(t)
			buildSIF(u, "My_App.sif", c.environment)
			devtest.WriteFile(t, filepath.Join(u.Dir, "files"), listFiles)
			devtest.WriteFile(t, filepath.Join(u.Dir, "variables"), listVariables)
			u.Expect("skerry image load My_App.sif; skerry image list my_app --json", `"Author"`, `"ann"`)
			start := "id=" + u.Shell("skerry instance start --image my_app") + "; "
			const exec = "apptainer exec --userns --cleanenv --no-home "
			sameAsApptainer(u, exec+`My_App.sif sh -c "$(<files)"`, start+fmt.Sprintf(c.shell, "")+` "$(<files)"`, "linked")
			sameAsApptainer(u, exec+`My_App.sif sh -c "$(<variables)"`, start+fmt.Sprintf(c.shell, "")+` "$(<variables)"`, c.late)
			sameAsApptainer(u, exec+`My_App.sif sh -c "$(<variables)"`, `skerry sh --image my_app "$(<variables)"`, c.late)
			sameAsApptainer(u, exec+`--env APP=mine --env LATE=own My_App.sif sh -c "$(<variables)"`,
				start+fmt.Sprintf(c.shell, "--env APP=mine --env LATE=own")+` "$(<variables)"`, "APP=mine")
			sameAsApptainer(u, `apptainer run --userns --cleanenv --no-home My_App.sif a`, `skerry sh --image my_app '/.singularity.d/runscript a'`, "[a]exit 7")
			sameAsApptainer(u, `apptainer run --userns --cleanenv --no-home My_App.sif 'a b' '$c'`,
				`id=$(skerry instance start --image my_app -- 'a b' '$c'); code=0; skerry instance wait $id >/dev/null || code=$?; skerry instance logs $id; (exit $code)`, "[a b][$c]exit 7")
		})
	}
}

//skerry:test needs=apptainer
func TestSIFLoadsForAUserWithOneID(t *testing.T) {
	tooltest.Require(t, "apptainer")
	t.Parallel()
	// The fourth argument is the directory to which the other programs are copied.
	d := devtest.NewSingleIDDev(t, []string{"sh", "-c", `cp --remove-destination "$0" "$4" && exec "$@"`, filepath.Join(devtest.BinDir, "runnerd-tools")})
	u := devtest.ImageUser{Dev: d, T: t, Dir: t.TempDir()}
	_, u.Token = u.Agent("ann")
	buildSIF(u, "app.sif", "")
	u.Expect(`gzip <app.sif | skerry image load --name app - && skerry sh --image app 'echo $SOURCED; sh $APP/bin/tool'`, "yes\ntool")

	u.Expect("fails skerry sh --image $PWD/app.sif true", "load the file as an image")
	u.Expect("touch empty.sif; fails skerry image load empty.sif", "it is empty")

	u.Shell(withApptainer + "cp app.sif overlay.sif; apptainer overlay create --size 64 overlay.sif")
	u.Expect("fails skerry image load overlay.sif", "has an overlay", "apptainer sif del 5")
	u.Expect(withApptainer+"apptainer sif del 5 overlay.sif; skerry image load overlay.sif", "sha256:")
}

//skerry:test needs=apptainer
func TestSquashfsKeepsToTheLimits(t *testing.T) {
	tooltest.Require(t, "apptainer")
	t.Parallel()
	m := devtest.NewMachines(t, "images: {max_bytes: 20MiB, max_entries: 100}")
	u := devtest.ImageUser{Dev: m.D, T: t, Token: m.Token, Dir: t.TempDir()}
	const script = "mkdir -p .singularity.d/env; cat >.singularity.d/env/a.sh <<<"
	for _, c := range []struct{ files, want string }{
		{"truncate -s 30M zeros", "images.max_bytes"},
		{"touch $(seq 101)", "images.max_entries"},
	} {
		u.Shell(withApptainer + "rm -rf root; mkdir root; (cd root; " + c.files + "); mksquashfs root a.sqsh -noappend")
		u.Expect("fails skerry image load a.sqsh", c.want)
	}
	// On a busy host, the limit on time can end the script first, and the image then loads.
	u.Shell(withApptainer + "rm -rf root; mkdir root; (cd root; " + script + `'a=$(printf %999999s); a=$a$a$a$a; a=$a$a$a$a; for i in {1..100}; do all[i]=$a$i; done'); mksquashfs root a.sqsh -noappend`)
	u.Expect("for _ in {1..20}; do fails skerry image load a.sqsh && break; done", "1 GiB of memory")
	// Only the filter keeps the interpreter from finding the host's programs.
	u.Shell(withApptainer + "(cd root; " + script + `'export A="$(command -v /bin/sh)" B=$(echo b | { read -r b; echo $b; })'); mksquashfs root a.sqsh -noappend`)
	u.Expect("skerry image load a.sqsh --json", `"A="`, `"B=b"`)
}
