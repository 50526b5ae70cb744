package imagetest

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
)

// Foreign is the architecture that this host lacks.
var Foreign = map[string]string{"amd64": "arm64", "arm64": "amd64"}[runtime.GOARCH]

// Machine returns what uname -m prints for an architecture.
func Machine(architecture string) string {
	return map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[architecture]
}

func foreignTool(t testing.TB, name string) string {
	t.Helper()
	tooltest.Require(t, "qemu")
	_, err := os.Stat("/opt/skerry-tools/" + name)
	suitetest.Require(t, "the files of deploy/scripts/setup.sh emulation", err)
	return "/opt/skerry-tools/" + name
}

// QEMU returns the path of the emulator for Foreign.
func QEMU(t testing.TB) string {
	t.Helper()
	return foreignTool(t, "qemu-user/usr/bin/qemu-"+Machine(Foreign)+"-static")
}

// Emulating adds the keys that offer Foreign to a configuration that starts with "images: {".
func Emulating(t testing.TB, config string) string {
	t.Helper()
	return strings.Replace(config, "{", fmt.Sprintf("{emulate: [amd64, arm64], emulators: {%s: %s}, ", Foreign, QEMU(t)), 1)
}

// ForeignBusybox is Busybox for Foreign.
func ForeignBusybox(t testing.TB) Image {
	t.Helper()
	program, err := os.ReadFile(foreignTool(t, "busybox-"+Foreign+"/bin/busybox"))
	must(t, err)
	image := withBusybox(t, []File{Text("bin/busybox", 0o755, string(program))})
	image.Architecture = Foreign
	return image
}

// ForeignPython adds Debian's python3 and bash to that.
func ForeignPython(t testing.TB) Image {
	t.Helper()
	layer, err := os.ReadFile(foreignTool(t, "python-"+Foreign+".tar"))
	must(t, err)
	image := ForeignBusybox(t)
	image.Layers = append(image.Layers, layer)
	return image
}

// Index returns the descriptor of an index of images, and all its blobs.
func Index(t testing.TB, variants ...Image) (ocispec.Descriptor, map[digest.Digest][]byte) {
	t.Helper()
	index, all := ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageIndex}, map[digest.Digest][]byte{}
	for _, image := range variants {
		manifest, blobs := image.Blobs(t)
		manifest.Platform = &ocispec.Platform{OS: "linux", Architecture: cmp.Or(image.Architecture, runtime.GOARCH)}
		index.Manifests = append(index.Manifests, manifest)
		maps.Copy(all, blobs)
	}
	data := JSON(t, index)
	all[digest.FromBytes(data)] = data
	return ocispec.Descriptor{MediaType: index.MediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}, all
}
