package builds

import (
	"fmt"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

// userOf returns an agent whose image busybox:1 is on one runner. Its scripts have an admin's token in the file admin.
func userOf(t *testing.T, a *devtest.Apart, runner string) devtest.ImageUser {
	t.Helper()
	u := devtest.ImageUser{Dev: a.Dev, T: t, Dir: t.TempDir()}
	_, u.Token = a.Agent("ann")
	devtest.WriteFile(t, u.Dir+"/admin", a.Ready.Token)
	u.Shell("skerry image load --runner " + runner + " --name busybox:1 " + imagetest.Busybox(t).ArchiveFile(t, ""))
	return u
}

// fillThenRead fills a cache mount in one stage, and reads it in another. The step between them has no mount.
const fillThenRead = `FROM busybox:1 AS filler
ARG N
RUN --mount=type=cache,target=/c%[1]s echo filled >/c/$N; echo ran-filler
FROM busybox:1
ARG N
ARG READ
COPY --from=filler /etc/passwd /from-filler
RUN %[2]s
RUN --mount=type=cache,target=/c%[1]s echo saw $READ $(cat /c/$N); test -e /c/$N
`

// twoSteps fills a cache mount, and reads it in the next step.
const twoSteps = `FROM busybox:1
ARG N
RUN --mount=type=cache,target=/c echo filled >/c/$N; echo ran-filler
RUN --mount=type=cache,target=/c echo saw $(cat /c/$N); test -e /c/$N
`

func TestConcurrentBuildsSeeTheirCacheMounts(t *testing.T) {
	t.Parallel()
	coldtest.RequireFUSE(t)
	for name, c := range map[string]struct{ dockerfile, flags string }{
		"two steps": {dockerfile: twoSteps},
		"no cache":  {dockerfile: fmt.Sprintf(fillThenRead, "", "true"), flags: "--no-cache"},
		"locked":    {dockerfile: fmt.Sprintf(fillThenRead, ",sharing=locked", "true")},
	} {
		t.Run(name, func(t *testing.T) {
			// Steps spread sooner if the other runner can load their image on demand, as it does a large one.
			u := userOf(t, devtest.NewApartWith(t, "", "images: {on_demand_min_bytes: 0}\n", "one", "two"), "one")
			u.Dockerfile(c.dockerfile)
			u.Expect(`for n in $(seq 8); do skerry image build `+c.flags+` --build-arg N=$n . >log$n 2>&1 || cp log$n failed$n & done; wait
				echo $(cat log? | grep -c '^saw filled') filled, $(cat log? | grep -c ^ran-filler) fillers; cat failed? 2>/dev/null || true; skerry instance list | wc -l`,
				"8 filled, 8 fillers\n1\n")
		})
	}
}

func TestACachedStepFillsTheCacheMountOfAnotherRunner(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApart(t, "", "one", "two"), "one")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", "true"))
	u.Expect(`build() { skerry image build --runner $1 --build-arg N=a --build-arg READ=$2 . >log 2>&1 || cat log; echo "$(grep '^saw\|^ran-' log | xargs)."; }
		build one 1; build one 2; build two 3; build two 4; build two 1`,
		"ran-filler saw 1 filled.\nsaw 2 filled.\nran-filler saw 3 filled.\nsaw 4 filled.\n.\n")
}

func TestACachedStepFillsACacheMountThatAnotherBuildHasReplaced(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApart(t, "", "one"), "one")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", "true"))
	u.Expect(`build() { skerry image build "$@" . >log 2>&1 || cat log; echo "$(grep '^saw\|^ran-' log | xargs)."; }
		build --build-arg N=a --build-arg READ=1
		build --build-arg N=b --target filler --no-cache
		build --build-arg N=a --build-arg READ=2
		skerry volume delete $(skerry volume list --named | grep -o '^build-cache[^ ]*') >/dev/null
		build --build-arg N=c --target filler
		build --build-arg N=a --build-arg READ=3`,
		"ran-filler saw 1 filled.\nran-filler.\nran-filler saw 2 filled.\nran-filler.\nran-filler saw 3 filled.\n")
}

func TestAStepThatRunsAgainDoesNotLeaveAnotherBuildsFilesAsItsOwn(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApart(t, "", "one", "two"), "one")
	u.Dockerfile(`FROM busybox:1
ARG N
RUN --mount=type=cache,target=/c mkdir /c/clone && touch /c/clone/$N
ARG READ
RUN --mount=type=cache,target=/c echo saw $(ls /c/clone) $READ
`)
	u.Expect(`build() { skerry image build --runner $1 --build-arg N=$2 --build-arg READ=$3 . >log 2>&1 || echo failed; echo "$(grep -o '^saw.*\|warning' log | xargs)."; }
		build one a 1; build two b 2; build two a 3; build two c 4; build two b 5; build two a 6`,
		"saw a 1.\nsaw b 2.\nsaw a 3.\nfailed\n.\nsaw b 5.\nsaw a 6.\n")
}

// Docker never runs a cached step, so that cannot fail a build.
func TestACachedStepThatCannotRunAgainFailsNoBuild(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApart(t, "", "one", "two"), "one")
	u.Dockerfile(`FROM busybox:1
ARG N
RUN --mount=type=cache,target=/c --mount=type=secret,id=key grep -q valid /run/secrets/key && touch /c/$N
ARG READ
RUN --mount=type=cache,target=/c echo saw $(ls /c) $READ
`)
	u.Expect(`build() { skerry image build --runner $1 --build-arg N=$2 --build-arg READ=$3 --secret id=key,src=key . >log 2>&1 || echo failed; echo "$(grep -o '^saw.*\|warning' log | xargs)."; }
		echo valid >key; build one a 1; build two b 2
		echo expired >key; build two a 3; build two c 4
		echo $(skerry volume list --named | grep -c ^build-cache) volumes`,
		"saw a 1.\nsaw b 2.\nwarning saw b 3.\nfailed\n.\n2 volumes\n")
}

func TestABuildKeepsItsCacheMountsOnOneRunner(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"", "--no-cache"} {
		t.Run("flags="+flags, func(t *testing.T) {
			u := userOf(t, devtest.NewApart(t, "", "one", "two"), "one")
			u.Dockerfile("FROM busybox:1 AS tools\nFROM scratch\nCOPY --from=tools / /\n")
			u.Shell("skerry image build --runner two -t other:1 .")
			u.Dockerfile(`FROM other:1 AS keys
RUN --mount=type=cache,target=/k echo ran-keys; cat /proc/sys/kernel/random/uuid | tee /public >/k/private
FROM busybox:1
RUN --mount=type=cache,target=/c echo ran-other
COPY --from=keys /public /
RUN --mount=type=cache,target=/c --mount=type=cache,target=/k cmp /public /k/private && echo ran-matching
`)
			u.Expect(`skerry image build `+flags+` . >log 2>&1 || cat log; echo "$(grep ^ran- log | xargs)."`, "ran-keys ran-other ran-matching.\n")
		})
	}
}

func TestALockedCacheMountAfterASharedOneExcludesOtherBuilds(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApart(t, "", "one"), "one")
	u.Dockerfile(`FROM busybox:1
ARG N
RUN --mount=type=cache,target=/c touch /c/filled$N
RUN --mount=type=cache,target=/c,sharing=locked test -e /c/filled$N && mkdir /c/lock && echo locked && if [ $N = 1 ]; then sleep 1000; fi
`)
	u.Expect(`skerry image build --build-arg N=1 . >log1 2>&1 & first=$!
		until grep -qs ^locked log1; do kill -0 $first; sleep 0.1; done
		code=0; skerry image build --build-arg N=2 . >log2 2>&1 || code=$?
		kill $first; wait $first || true; echo "exit $code, $(grep '^locked\|^mkdir' log2)"`, "exit 0, locked\n")
}

func TestAStepThatRunsAgainDoesNotUndoLaterSteps(t *testing.T) {
	t.Parallel()
	const c, d = " --mount=type=cache,target=/c", " --mount=type=cache,target=/d,sharing=locked"
	u := userOf(t, devtest.NewApart(t, "", "one"), "one")
	u.Dockerfile(`FROM busybox:1 AS other
ARG HOLD
RUN` + d + ` echo holding; sleep 1000
FROM busybox:1 AS filler
RUN` + c + d + ` echo first >/c/v
RUN` + c + ` echo second >/c/v
ARG READ
FROM filler AS both
RUN` + c + d + ` echo saw $(cat /c/v) $READ
FROM filler AS only-d
RUN` + d + ` echo saw nothing $READ
FROM filler AS only-c
RUN` + c + ` echo saw $(cat /c/v) $READ
`)
	// Each build that holds /d gives the next one a new directory for it, which the first step must fill.
	u.Expect(`build() { skerry image build --target $1 --build-arg READ=$2 . >log 2>&1 || cat log; grep '^saw' log; }
		hold() { skerry image build --target other --build-arg HOLD=$1 . >log$1 2>&1 & until grep -qs ^holding log$1; do kill -0 $!; sleep 0.1; done; }
		build both 1; hold a; build both 2; hold b; build only-d 3; build only-c 4
		kill $(jobs -p); wait`, "saw second 1\nsaw second 2\nsaw nothing 3\nsaw second 4\n")
}

// pausedBuild starts a build in the background, and waits until it is between its two cache mounts. resume lets it continue.
const pausedBuild = `skerry image build $flags --build-arg N=a . >log 2>&1 & build=$!
	until grep -qs ^paused log; do kill -0 $build; sleep 0.1; done
	home() { skerry instance list | grep -w stopped | grep -ow 'one\|two\|cpu-pilot-[a-z0-9-]*'; }
	admin() { SKERRY_TOKEN=$(cat admin) skerry "$@" >/dev/null; }
	resume() { skerry sh --instance $(skerry instance list | awk '/running/ { print $1 }') 'touch /tmp/go' >/dev/null 2>&1 || true; }
	finish() { code=0; wait $build || code=$?; echo "$code $(grep '^saw\|^ran-' log | xargs)."; test $code = 0 || grep ^skerry: log; }
	`

const pauses = "echo paused; until test -e /tmp/go; do sleep 0.1; done"

func TestABuildKeepsItsCacheMountWhenItsRunnerLeaves(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApart(t, "", "one", "two"), "one")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", pauses))
	u.Expect("flags=; "+pausedBuild+`admin runner drain $(home) --migrate --background; resume; finish; skerry instance list | wc -l`, "0 ran-filler ran-filler saw filled.\n1\n")
}

//skerry:test exempt=restarted: a restart can outlast its short timeout
func TestACacheMountIsHeldOnlyWhileItsBuildLives(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApart(t, "", "one"), "one")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", pauses))
	u.Expect("flags='--timeout 20s'; "+pausedBuild+`holder=$(skerry instance list | awk '/stopped/ { print $1 }')
		expiry() { skerry instance show --json $holder | grep -o '"expires": *"[^"]*'; }
		first=$(expiry); until [ "$(expiry)" != "$first" ]; do kill -0 $build; sleep 0.1; done; echo "renewed $(home)"
		kill -KILL $build
		while skerry instance list | grep -q ^in_; do sleep 0.2; done; echo released`, "renewed one\n", "released\n")
}

func TestAnotherBuildDoesNotEmptyACacheMountInUse(t *testing.T) {
	t.Parallel()
	u := userOf(t, devtest.NewApart(t, "", "one"), "one")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", pauses))
	u.Expect("flags=; "+pausedBuild+`skerry image build --no-cache --target filler --build-arg N=b . 2>&1 | grep warning; resume; finish`,
		"another build uses it", "0 ran-filler saw filled.\n")
}

//skerry:test exempt=restarted: its script kills a runner by a process ID from before the script
func TestABuildFillsTheCacheMountOfADeadRunnerAgain(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	u := userOf(t, a, "one")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", pauses))
	// The step without a mount runs on the other runner, and survives.
	u.Expect(fmt.Sprintf(`skerry image pull --runner two busybox:1 >/dev/null; admin() { SKERRY_TOKEN=$(cat admin) skerry "$@" >/dev/null; }
		skerry image build --runner one --target filler --build-arg N=a . >/dev/null 2>&1
		admin runner cordon one; flags=; %s kill -KILL %d; resume; finish`, pausedBuild, a.Nodes["one"].Cmd.Process.Pid),
		"0 ran-filler saw filled.\n")
}

func TestABuildKeepsItsCacheMountInAPool(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	s.Pilot("cpu", "")
	s.Pilot("cpu", "")
	u := userOf(t, s.Apart, "store")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", "true"))
	u.Expect(`for n in $(seq 8); do skerry image build --runner cpu --timeout 10m --build-arg N=$n . >log$n 2>&1 || cp log$n failed$n & done; wait
		echo $(cat log? | grep -c '^saw filled') filled; cat failed? 2>/dev/null || true; skerry instance list | wc -l`, "8 filled\n1\n")
	u.Dockerfile(fmt.Sprintf(fillThenRead, "", pauses))
	u.Expect("flags='--runner cpu --timeout 10m'; "+pausedBuild+`admin runner cordon $(home); resume; finish`, "0 ran-filler ran-filler saw filled.\n")
}

//skerry:test needs=docker
func TestDockerBuildsShareACachedStepAndItsCacheMount(t *testing.T) {
	t.Parallel()
	coldtest.RequireFUSE(t)
	a := devtest.NewApartWith(t, "", "images: {on_demand_min_bytes: 0}\n", "one", "two")
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + userOf(t, a, "one").Token})
	devtest.WriteFile(t, l.Dir+"/Dockerfile", `FROM busybox:1
RUN --mount=type=cache,target=/c echo filled >/c/f
ARG N
RUN --mount=type=cache,target=/c echo saw $(cat /c/f) in $N
`)
	l.Expect(`for n in $(seq 8); do docker build --build-arg N=$n . >log$n 2>&1 & done; wait
		echo $(cat log? | grep -c 'saw filled in') filled; skerry instance list | wc -l`, "8 filled\n1\n")
}
