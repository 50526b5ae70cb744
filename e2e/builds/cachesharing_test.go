package builds

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
)

// cloneThenRead has a step that, like git clone, fails if its directory exists and takes time to fill it.
// It writes a random value to both the image and the cache mount.
const cloneThenRead = `FROM busybox:1
RUN --mount=type=cache,target=/c echo ran-clone; mkdir /c/clone && sleep 2 && cat /proc/sys/kernel/random/uuid | tee /value >/c/clone/value
ARG N
RUN --mount=type=cache,target=/c test -s /c/clone/value && echo whole $N && if cmp -s /value /c/clone/value; then echo matching; fi
`

// eightBuilds defines a function that passes its arguments to eight concurrent builds, and counts what they print.
const eightBuilds = `eight() {
		for n in $(seq 8); do skerry image build "$@" --build-arg N=$n . >log$n 2>&1 || cp log$n failed$n & done; wait
		count() { cat log? | grep -c "$1" || true; }
		echo "$(count ^ran-clone) clones, $(count ^whole) whole, $(count ^matching) matching, $(count warning) warnings."
		cat failed? 2>/dev/null || true
	}
	`

func cloningUser(t *testing.T) devtest.ImageUser {
	t.Helper()
	coldtest.RequireFUSE(t)
	u := userOf(t, devtest.NewApartWith(t, "", "images: {on_demand_min_bytes: 0}\n", "one", "two"), "one")
	u.Dockerfile(cloneThenRead)
	return u
}

func TestConcurrentBuildsRunAnEqualStepWithACacheMountOnce(t *testing.T) {
	t.Parallel()
	cloningUser(t).Expect(eightBuilds+`eight; skerry instance list | wc -l`, "1 clones, 8 whole, 8 matching, 0 warnings.\n1\n")
}

func TestConcurrentBuildsRunAStepWithACacheMountOnceAfterOtherSteps(t *testing.T) {
	t.Parallel()
	u := cloningUser(t)
	u.Dockerfile(strings.Replace(cloneThenRead, "\n", "\nRUN cat /proc/sys/kernel/random/uuid >/tool\nWORKDIR /app\nCOPY Dockerfile .\n", 1))
	u.Expect(eightBuilds+`before=$(skerry image list | wc -l); eight; skerry instance list | wc -l
		echo "$(($(skerry image list | wc -l) - before)) images"`, "1 clones, 8 whole, 8 matching, 0 warnings.\n1\n0 images\n")
}

func TestBuildsUseTheCacheMountThatTheirCachedStepRanWith(t *testing.T) {
	t.Parallel()
	cloningUser(t).Expect(eightBuilds+`skerry image build --runner two --build-arg N=first . >/dev/null 2>&1
		skerry image build --runner one --build-arg N=elsewhere . 2>&1 | grep -c ^ran-clone; eight`,
		"1\n0 clones, 8 whole, 8 matching, 0 warnings.\n")
}

func TestStepsThatRunAgainShareNoCacheMount(t *testing.T) {
	t.Parallel()
	cloningUser(t).Expect(eightBuilds+`skerry image build --runner one --build-arg N=first . >/dev/null 2>&1
		eight --runner two; skerry instance list | wc -l`, " clones, 8 whole, 0 matching, 0 warnings.\n1\n")
}

func TestACacheMountOfAReplacedResultIsNotPreferred(t *testing.T) {
	t.Parallel()
	cloningUser(t).Expect(eightBuilds+`skerry image build --runner one --build-arg N=first . >/dev/null 2>&1
		skerry image build --runner two --no-cache --build-arg N=first . >/dev/null 2>&1; eight`,
		"0 clones, 8 whole, 8 matching, 0 warnings.\n")
}

func TestABuildRunsTheStepOfACancelledBuildThatItWaitedFor(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApart(t, "", "one"), "one")
	u.Dockerfile(`FROM busybox:1
RUN --mount=type=cache,target=/c if mkdir /c/first; then echo began; sleep 1000; fi; echo finished
`)
	u.Expect(`skerry image build . >log1 2>&1 & first=$!
		until grep -qs ^began log1; do kill -0 $first; sleep 0.1; done
		skerry image build . >log2 2>&1 & second=$!
		until grep -qs 'waiting for another build' log2; do kill -0 $second; sleep 0.1; done
		kill $first; wait $first || true; wait $second; grep ^finished log2; skerry instance list | wc -l`, "finished\n1\n")
}
