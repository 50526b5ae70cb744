package builds

import (
	"fmt"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
)

const fourPlaces = "instances: {max: 4, reserve_percent: 0}\n"

func TestAStepLeavesTheFullRunnerOfACachedStep(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApartWith(t, "", fourPlaces, "one", "two"), "one")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", "true"))
	u.Expect(`skerry image build --runner one --target filler --build-arg N=a . >/dev/null 2>&1
		for n in 1 2 3 4; do skerry instance start --runner one --image busybox:1 >/dev/null; done
		skerry image build --build-arg N=a . >log 2>&1 || cat log; echo "$(grep '^saw\|^ran-' log | xargs)."`, "ran-filler saw filled.\n")
}

func TestABuildLeavesARunnerThatFillsUpBetweenItsSteps(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApartWith(t, "", fourPlaces, "one", "two"), "one")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", pauses))
	// If the paused step is on the same runner, the last start waits in the queue for its place.
	u.Expect("flags=; "+pausedBuild+`runner=$(home); step=$(skerry instance list | awk '/running/ { print $1 }')
		occupy() { skerry instance start --runner $runner --image busybox:1 >/dev/null 2>&1; }
		occupy; occupy; occupy; occupy & last=$!
		until ! kill -0 $last 2>/dev/null || skerry status | grep -q ^WAITING; do sleep 0.1; done
		skerry sh --instance $step 'touch /tmp/go' >/dev/null 2>&1 || true
		wait $last; finish`, "0 ran-filler ran-filler saw filled.\n")
}

func TestAStepLeavesAPilotThatEndsBeforeItsTimeout(t *testing.T) {
	t.Parallel()
	const build = `build() { skerry image build --runner cpu --build-arg N=a "$@" . >log 2>&1 || cat log; echo "$(grep '^saw\|^ran-' log | xargs)."; }
		`
	for _, flags := range []string{"", "--timeout 40m"} {
		t.Run("flags="+flags, func(t *testing.T) {
			s := devtest.NewPoolSite(t, devtest.CPUPool())
			s.Pilot("cpu", fmt.Sprintf("pilot: {expires: \"%d\"}\n", time.Now().Add(30*time.Minute).Unix()))
			u := userOf(t, s.Apart, "store")
			u.Dockerfile(fmt.Sprintf(fillThenRead, "", "true"))
			u.Expect(build+`build; build --build-arg READ=alone`, "ran-filler saw filled.\nsaw alone filled.\n")
			s.Pilot("cpu", "")
			u.Expect(build+`build --timeout 10m --build-arg READ=short; build `+flags+` --build-arg READ=long`,
				"saw short filled.\nran-filler saw long filled.\n")
		})
	}
}
