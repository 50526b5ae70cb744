package imagetest

import (
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"testing"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
)

// debianRoot is made by deploy/scripts/setup.sh.
const debianRoot = "/opt/skerry-tools/debian/rootfs.tar.gz"

// Busybox is a small image with sh but no bash. It has the users root, app (1000, also in
// the group staff) and nobody, and sets PATH and IMAGE=busybox.
func Busybox(t testing.TB) Image {
	t.Helper()
	return withBusybox(t, Program(t, "busybox"))
}

func withBusybox(t testing.TB, program []File) Image {
	t.Helper()
	files := append([]File{
		Dir("bin", 0o755, 0), Dir("etc", 0o755, 0), Dir("root", 0o700, 0), Dir("tmp", 0o1777, 0), Dir("home", 0o755, 0), Dir("home/app", 0o755, 1000),
		Text("etc/passwd", 0o644, "root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n"),
		Text("etc/group", 0o644, "root:x:0:\nstaff:x:50:app\napp:x:1000:\nnogroup:x:65534:\n"),
		Text("etc/os-release", 0o644, "ID=imagetest\n"),
	}, program...)
	applets, err := exec.CommandContext(t.Context(), "busybox", "--list").Output()
	must(t, err)
	for applet := range strings.FieldsSeq(string(applets)) {
		if applet != "busybox" {
			files = append(files, Symlink("bin/"+applet, "busybox"))
		}
	}
	return Image{Config: ocispec.ImageConfig{Env: []string{"PATH=/usr/local/bin:/usr/bin:/bin", "IMAGE=busybox"}}}.With(t, files...)
}

// Bash is Busybox with a second layer that has the host's bash.
func Bash(t testing.TB) Image {
	t.Helper()
	return Busybox(t).With(t, Program(t, "bash")...)
}

// Program returns one of the host's programs in /bin, with its libraries.
func Program(t testing.TB, name string) (files []File) {
	t.Helper()
	program, err := exec.LookPath(name)
	suitetest.Require(t, name, err)
	add := func(name, source string) {
		content, err := os.ReadFile(source)
		must(t, err)
		files = append(files, Text(name, 0o755, string(content)))
	}
	add(path.Join("bin", name), program)
	libraries, _ := exec.CommandContext(t.Context(), "ldd", program).Output() // it fails for a static program
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
		add(library[1:], library)
	}
	return files
}

// Debian is a minimal Debian 12 with apt, in one gzip layer. It has no package sources.
func Debian(t testing.TB) Image {
	t.Helper()
	tooltest.Require(t, "debian")
	layer, err := os.ReadFile(debianRoot)
	must(t, err)
	return Image{Layers: [][]byte{layer}, Config: ocispec.ImageConfig{Cmd: []string{"bash"}, Env: []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}}}.
		With(t, Text("etc/apt/sources.list", 0o644, ""))
}
