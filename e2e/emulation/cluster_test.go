package emulation

import (
	"runtime"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test needs=qemu
func TestAnEmulatedInstanceIsLentAndDrained(t *testing.T) {
	t.Parallel()
	registry, emulating := imagetest.StartRegistry(t, false), imagetest.Emulating(t, "images: {}")
	both := registry.PushVariants(t, "both:1", imagetest.ForeignBusybox(t), imagetest.Busybox(t))
	s := coldtest.Start(t, coldtest.OneID, registry.Config(), emulating)
	m := s.MachinesOf(t, "ann")
	x := m.Start(&skerryv1.InstanceSpec{Image: both, Platform: foreignPlatform})
	wantEmulated(x)
	coldtest.WantIncomplete(s.Owner(m.Token), x.Get().ImageId, coldtest.Borrower)
	shellOf(m).Expect("skerry run --runner "+coldtest.Borrower+" --image "+both+" -- uname -m", native)

	s.Join("plain", coldtest.OneID, "")
	s.Join("second", coldtest.OneID, emulating)
	devtest.OperateJSON[skerryv1.DrainRunnerResponse](s.Apart, "runner", "drain", coldtest.Borrower, "--migrate", "--deadline", "0s")
	x.Resume()
	wantEmulated(x)
}

//skerry:test needs=qemu
func TestAStorageRunnerPullsForItsPool(t *testing.T) {
	t.Parallel()
	other := devtest.CPUPool()
	other.Name, other.Labels = "other", map[string]string{"arch": imagetest.Foreign}
	registry, s := imagetest.StartRegistry(t, false), devtest.NewPoolSite(t, devtest.CPUPool(), other)
	both := registry.PushVariants(t, "both:1", imagetest.ForeignBusybox(t), imagetest.Busybox(t))
	s.RestartAfter("store", "echo '"+registry.Config()+"' >>store.yaml")
	m := s.MachinesOf(t, "ann")
	u := shellOf(m)
	u.Expect("skerry image pull --json --pool other "+both, imagetest.Foreign)
	s.Pilot("cpu", imagetest.Emulating(t, "images: {}"))
	u.Expect("fails skerry image tag "+both+" mine", "pull it first")
	m.Start(&skerryv1.InstanceSpec{Image: both}).Prints("uname -m", native)
	x := m.Start(&skerryv1.InstanceSpec{Image: registry.Push(t, "only:1", imagetest.ForeignBusybox(t)), Mounts: []*skerryv1.InstanceMount{{Image: both, Path: "/m"}}})
	wantEmulated(x)
	x.Prints("/m/bin/uname -m", foreign)

	u.Dockerfile("FROM --platform=$BUILDPLATFORM " + both + " AS tools\nARG TARGETARCH\nRUN echo $TARGETARCH by $(uname -m) >/made\n" +
		"FROM " + both + "\nCOPY --from=tools /made /\nRUN uname -m | cat /made -")
	u.Expect("skerry image build --platform "+foreignPlatform+" . 2>&1; skerry image builds list", "are emulated", imagetest.Foreign+" by "+native+foreign, "EMULATED", imagetest.Foreign)
	u.Expect("skerry image build . 2>&1", runtime.GOARCH+" by "+native+native)
	u.Expect("fails skerry sh --timeout 1s --instance "+x.ID+" 'sleep 600'; skerry instance history --emulated 2>&1; skerry runner list",
		"under emulation", "1 of those had a timeout", foreignPlatform+", timeouts: 1", "emulates "+imagetest.Foreign)
	s.MCPOverHTTP(t, m.Token).Says("run_shell", devtest.ToolArgs{"instance": x.ID, "command": "true"}, "emulated: "+foreignPlatform)
}
