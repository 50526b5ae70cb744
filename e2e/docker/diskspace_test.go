package docker

import (
	"crypto/rand"
	"fmt"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

// taskScript builds images with 8 MiB of their own. staged leaves that much in another stage.
const taskScript = `build() { printf 'FROM base\nRUN head -c 4194304 /dev/urandom >/a%s\nRUN head -c 4194304 /dev/urandom >/b\nCMD true' $1 | docker build -qt task$1 - >/dev/null; }
staged() { printf 'FROM base AS a\nRUN head -c 8388608 /dev/urandom >/a; echo %s >/b\nFROM base\nCOPY --from=a /b /b' $1 | docker build -qt task$1 - >/dev/null; }
pull() { docker pull -q $REGISTRY/task:$1; docker tag $REGISTRY/task:$1 task$1; docker rmi $REGISTRY/task:$1; }
used() { df -B1 --output=used $DATA | tail -1; }
`

// smallSite has its own file system, and a registry with some task images.
func smallSite(t *testing.T, store string, tasks int) (*devtest.Dev, *dockertest.Listener) {
	registry := imagetest.StartRegistry(t, false)
	for n := range tasks {
		data := make([]byte, 8<<20)
		rand.Read(data)
		registry.Push(t, fmt.Sprint("task:", n+1), imagetest.Busybox(t).With(t, imagetest.Text("a", 0o644, string(data))))
	}
	d := devtest.NewDevOnTmpfs(t, "100g")
	d.Stop()
	d.Args = []string{"--runner-config", devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", registry.Config()+"\nstore: {"+store+"}")}
	d.Start()
	_, token := d.Agent("ann")
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + d.Ready.Endpoint, "SKERRY_TOKEN=" + token, "DATA=" + d.Dir, "REGISTRY=" + registry.Host})
	l.Load("base", imagetest.Busybox(t))
	return d, l
}

//skerry:test exempt=cold: it measures the disk of the one runner that it expects to store the images
func TestDockerClientsPruneWhatTheyReport(t *testing.T) {
	t.Parallel()
	_, l := smallSite(t, "min_free: 16M", 1)
	l.Expect(taskScript+`mib() { echo $((($1 + (1 << 20)) >> 21 << 1)); }
		frees() { before=$(used); "$@" >out; echo "freed $(mib $((before - $(used))))"; }
		prune() { frees docker builder prune -f "$@"; echo "said $(mib $(tr -dc 0-9 <out))"; }
		for i in 1 2 3; do build $i; done
		frees docker rmi task1 task2 task3
		prune --filter until=1h; prune --reserved-space 1g --max-used-space 1m; prune --keep-storage 13m; prune --all
		pull 1 >/dev/null; frees docker rmi task1; frees docker system prune -f; tail -1 out
		fails docker builder prune -f --min-free-space 1g`,
		"freed 24\nfreed 0\nsaid 0\nfreed 0\nsaid 0\nfreed 12\nsaid 12\nfreed 12\nsaid 12\nfreed 8\nfreed 8\nTotal reclaimed space: 8.", "use --max-used-space")
}

//skerry:test exempt=cold: it limits and measures the disk of the one runner that it expects to store the images
func TestDockerClientsThatRemoveTheirImagesAreNeverRefused(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		store, quota string
		free         uint64
	}{
		"floor":    {store: "min_free: 32M", free: 90 << 20},
		"no floor": {store: "min_free: 0", free: 60 << 20},
		"store":    {store: "min_free: 16M, max_bytes: 32M"},
		"quota":    {store: "min_free: 16M", quota: "28M"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d, l := smallSite(t, c.store, 6)
			if c.free > 0 {
				devtest.ShrinkDisk(t, d.Dir, c.free)
			}
			if c.quota != "" {
				d.Prints(d.Ready.Token, "ann", "quota", "set", "--agent", "ann", "--storage", c.quota)
			}
			l.Shell(taskScript + `for get in build pull staged; do for i in $(seq 6); do
				echo $get $i $(used) >&2; $get $i; docker run --rm task$i true; docker rmi task$i
			done; done >/dev/null`)
		})
	}
}
