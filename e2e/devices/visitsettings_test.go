package devices

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// showLimits prints the limits that a command can read by itself.
const showLimits = `ulimit -n; ulimit -f; echo "$OMP_NUM_THREADS"; df -k --output=size /tmp /dev/shm | tail -2 | tr -d ' '`

func TestAVisitingCommandHasItsHomesSettings(t *testing.T) {
	s := newSite(t, "",
		chips(1, "")+"default_timeout: 48h\nlimits: {open_files: 700, file_bytes: 1MiB, threads_hint: 3, tmp_bytes: 5MiB, shm_bytes: 6MiB, log_head: 1MiB}\n",
		chips(1, "")+"default_timeout: 1s\nlimits: {open_files: 300, file_bytes: 1KiB, threads_hint: 1, tmp_bytes: 1MiB, shm_bytes: 2MiB, log_head: 4KiB, log_tail: 4KiB}\n")
	ann := s.agentOn("ann", "r1")
	const command = "sleep 1.5; " + showLimits + "; seq 20000 >&2"
	const want = "700\n1024\n3\n5120\n6144\n"
	atHome := ann.Start(t, command, onChips(1))
	s.wantRun(ann, atHome, "r1", want)

	s.hold("r1", 1)
	away := ann.Start(t, command, onChips(1))
	s.wantRun(ann, away, "r2", want)
	if got := ann.Get(t, away.Id).GetCommand().GetTimeoutS(); got != 48*3600 {
		t.Errorf("its record has a time limit of %d s", got)
	}
	if got, want := ann.Log(t, away.Id, "stderr"), ann.Log(t, atHome.Id, "stderr"); got != want {
		t.Errorf("its log has %d bytes, and %d at home", len(got), len(want))
	}
	// The visited runner's own agents keep its settings.
	bob := s.Mover("bob")
	s.wantRun(bob, bob.Start(t, showLimits, &skerryv1.RunOptions{Runner: "r2", TimeoutS: 60}), "r2", "300\n1\n1\n1024\n2048\n")
}

func TestAHomeWithoutChipsGivesOnlyItsQuota(t *testing.T) {
	s := newSite(t, "", chips(0, "")+"limits: {open_files: 700, workspace_bytes: 8MiB}\n", chips(1, "")+"limits: {open_files: 300}\n")
	ann := s.agentOn("ann", "r1")
	s.wantRun(ann, ann.Start(t, "ulimit -n", onChips(1)), "r2", "300\n")
	e := ann.Wait(t, ann.Start(t, "head -c 30M /dev/urandom >big", onChips(1)).Id)
	if e.GetVerdict().GetKind() != skerryv1.VerdictQuotaExceeded || e.Runner != "r2" {
		t.Errorf("30 MiB in a workspace of 8 MiB: %v", e)
	}
}

func TestAVisitingWorkspaceKeepsItsQuotaAndHistory(t *testing.T) {
	s := newSite(t, "", chips(1, "")+"limits: {workspace_bytes: 8MiB}\n",
		chips(1, "")+"limits: {workspace_bytes: 1MiB, workspace_entries: 3, upload_bytes: 1KiB}\nstore: {keep_snapshots: 2, min_snapshots: 2, collect_every: 100ms}\n")
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 1)
	stay := ann.Start(t, "sleep 600", &skerryv1.RunOptions{Npu: 1, Concurrent: new(true), Background: true})
	s.awaitState(ann, stay.Id, skerryv1.StateRunning)
	first := ann.Wait(t, ann.Start(t, "head -c 4M /dev/urandom >big; touch a b c d", devtest.Beside()).Id)
	s.wantRun(ann, first, "r2", "")

	s.RestartAfter("r2", "true")
	for i := range 4 {
		ann.Write(t, "upload", strings.Repeat("x", 4096+i))
	}
	collections := func() int { return strings.Count(s.Nodes["r2"].Log.String(), "collection ended") }
	before := collections()
	s.Eventually("the visited runner has collected garbage", func() bool { return collections() > before+1 })
	devtest.Refuse(t, ann.Files.WriteFile, &skerryv1.WriteFileRequest{Path: "more", Content: &skerryv1.WriteFileRequest_Text{Text: strings.Repeat("x", 5<<20)}},
		problem.LimitExceeded, "")

	s.Cancel(ann.Client, stay.Id)
	s.awaitHome(ann)
	ann.RestoreSnapshot(t, first.GetSnapshot().GetDigest())
	s.wantRun(ann, ann.On(t, "r1", "ls"), "r1", "a\nb\nbig\nc\nd\nmine\n")
}

func volumeAt(t *testing.T, more string) (dir, config string) {
	t.Helper()
	dir = t.TempDir()
	for _, name := range []string{filepath.Dir(dir), dir} {
		if err := os.Chmod(name, 0o777); err != nil {
			t.Fatal(err)
		}
	}
	return dir, fmt.Sprintf("{path: %q, projects: ['*'], writable: true, %s}", dir, more)
}

func TestADifferenceKeepsACommandAtHomeAndIsNamed(t *testing.T) {
	ownDisk, own := volumeAt(t, "")
	_, other := volumeAt(t, "")
	devtest.WriteFile(t, filepath.Join(ownDisk, "step"), "100\n")
	if err := os.Chmod(filepath.Join(ownDisk, "step"), 0o644); err != nil {
		t.Fatal(err)
	}
	secret := func(value string) string {
		return fmt.Sprintf("{allow: [a.example], public: true, secrets: [{env: KEY, value_file: %q}]}", devtest.WriteFile(t, filepath.Join(t.TempDir(), "key"), value))
	}
	const network = "network: {default: %s, policies: {web: {allow: [%s], public: true}, paid: %s, same: %s}}\n"
	s := newSite(t, "",
		chips(1, "")+"volumes: {scratch: "+own+"}\n"+fmt.Sprintf(network, "web", "a.example", secret("mine"), secret("ours")),
		chips(1, "")+"volumes: {scratch: "+other+"}\n"+fmt.Sprintf(network, "none", "a.example, b.example", secret("theirs"), secret("ours\n"))+"max_timeout: 2h\n")
	release := s.hold("r1", 1)

	type waiter struct {
		agent  *devtest.Mover
		e      *skerryv1.Execution
		output string
	}
	var waiters []waiter
	stays := func(name, command string, o *skerryv1.RunOptions, key, output string) {
		t.Helper()
		m := s.agentOn(name, "r1")
		o.Npu = 1
		o.Background = true
		e := m.Start(t, command, o)
		if why := s.awaitReason(m, e.Id, "it cannot visit r2: ").WaitingFor; !strings.Contains(why, key) {
			t.Errorf("%s does not name %s: %s", name, key, why)
		}
		waiters = append(waiters, waiter{m, e, output})
	}
	stays("volume", "cat /data/scratch/step", &skerryv1.RunOptions{Network: "none", Volumes: []string{"scratch"}}, "volumes.scratch.shared_id", "100\n")
	stays("default", "true", &skerryv1.RunOptions{}, "network.policies.web", "")
	stays("secret", "test $KEY = mine", &skerryv1.RunOptions{Network: "paid"}, "network.policies.paid", "")
	stays("long", "true", &skerryv1.RunOptions{Network: "none", TimeoutS: 3 * 3600}, "max_timeout", "")

	// A command that observes none of the differences still visits.
	ann := s.agentOn("ann", "r1")
	s.wantRun(ann, ann.Start(t, "test $KEY = ours", &skerryv1.RunOptions{Npu: 1, Network: "same"}), "r2", "")

	release()
	for _, w := range waiters {
		s.wantRun(w.agent, w.e, "r1", w.output)
	}
}

func TestTheHomesDefaultPolicyAndMaximumsHoldOnAVisit(t *testing.T) {
	const policies = "policies: {web: {allow: [a.example], public: true}}"
	s := newSite(t, "", chips(1, "")+"network: {"+policies+"}\nmax_timeout: 2h\nmax_grace: 1m\n", chips(1, "")+"network: {default: web, "+policies+"}\n")
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 1)
	stay := ann.Start(t, "sleep 600", &skerryv1.RunOptions{Npu: 1, Concurrent: new(true), Background: true})
	if e := s.awaitState(ann, stay.Id, skerryv1.StateRunning); e.Runner != "r2" || e.GetCommand().GetNetwork() != skerryv1.NetworkNone {
		t.Errorf("want no network on r2, got %v", e)
	}
	for field, o := range map[string]*skerryv1.RunOptions{"timeoutS": {TimeoutS: 3 * 3600}, "grace": {Grace: "2m"}} {
		devtest.Refuse(t, ann.Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: o}, problem.LimitExceeded, field)
	}
}

func TestAVolumeThatIsDeclaredSharedAllowsAVisit(t *testing.T) {
	_, shared := volumeAt(t, "shared_id: 'nfs1:/lab'")
	config := chips(1, "") + "volumes: {lab: " + shared + "}\n"
	if os.Geteuid() == 0 { // other daemons give all commands their own user
		config += "projects: {lab: {user: '4242', group: '4242'}}\n"
	}
	s := newSite(t, "", config, config)
	token := s.CommandAs(s.Ready.Token, "token", "create", "--agent", "ann", "--project", "lab")
	ann := &devtest.Mover{Client: s.Client(strings.TrimSpace(token))}
	lab := []string{"lab"}
	s.wantRun(ann, ann.Start(t, "umask 077; echo 100 >/data/lab/step", &skerryv1.RunOptions{Runner: "r1", Volumes: lab}), "r1", "")
	s.hold("r1", 1)
	s.wantRun(ann, ann.Start(t, "cat /data/lab/step", &skerryv1.RunOptions{Npu: 1, Volumes: lab}), "r2", "100\n")
}

func TestAWaitingCommandKeepsTheDefaultsOfItsSubmission(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	setGrace := func(grace string) { s.CommandAs(s.Ready.Token, "agent", "defaults", "ann", "--grace", grace) }
	release := s.hold("r2", 1)
	setGrace("5m")
	e := ann.Start(t, "true", onChips(1))
	s.awaitReason(ann, e.Id, "devices on r2")
	setGrace("1s")
	release()
	if got := ann.Wait(t, e.Id).GetCommand().GetGraceS(); got != 300 {
		t.Errorf("it ran with a grace time of %d s", got)
	}
}

func TestAWaitingCommandKeepsTheRevisionOfItsSubmission(t *testing.T) {
	const offline = "environments: {offline: true}\n"
	s := newSite(t, "", chips(0, "")+offline, chips(1, "")+offline)
	mover := s.agentOn("ann", "r1")
	ann := s.Keeper("ann")
	env := ann.MakeEnvironment(t)
	ann.Wheel(env, "", "before", "1.0")
	release := s.hold("r2", 1)
	const list = `python -c 'import importlib.util as u; print(*(n for n in ("before", "later") if u.find_spec(n)))'`
	options := &skerryv1.RunOptions{Npu: 1, EnvironmentId: "science", Background: true, Concurrent: new(true)} // an upload of a wheel waits for other commands
	first := ann.Start(t, list, options)
	s.awaitReason(mover, first.Id, "devices on r2")
	ann.Wheel(env, "", "later", "1.0")
	second := ann.Start(t, list, options)
	release()
	s.wantRun(mover, first, "r2", "before\n")
	s.wantRun(mover, second, "r2", "before later\n")
}

func TestACommandGetsTheSecretThatItsHomeHasNow(t *testing.T) {
	t.Parallel()
	runner := func() (config, file string) {
		file = devtest.WriteFile(t, filepath.Join(t.TempDir(), "key"), "old")
		return chips(1, "") + fmt.Sprintf("network: {policies: {paid: {allow: [a.example], public: true, secrets: [{env: KEY, value_file: %q}]}}}\n", file), file
	}
	home, key := runner()
	other, _ := runner()
	s := newSite(t, "", home, other)
	ann := s.agentOn("ann", "r1")
	release := s.hold("r1", 1)
	paid := func() *skerryv1.RunOptions { return &skerryv1.RunOptions{Npu: 1, Network: "paid", Background: true} }
	s.wantRun(ann, ann.Start(t, "test $KEY = old", paid()), "r2", "")

	devtest.WriteFile(t, key, "new")
	e := ann.Start(t, "test $KEY = new", paid())
	s.awaitReason(ann, e.Id, "network.policies.paid")
	release()
	s.wantRun(ann, e, "r1", "")
}
