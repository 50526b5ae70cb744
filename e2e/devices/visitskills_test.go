package devices

import (
	"path/filepath"
	"strconv"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const readSkill = "cat /skills/plot/word"

// publishWord publishes a revision of the skill "plot" in the project "lab".
func (s site) publishWord(word string) {
	s.t.Helper()
	dir := s.t.TempDir()
	devtest.WriteFile(s.t, filepath.Join(dir, "SKILL.md"), "---\nname: plot\ndescription: d\n---\n")
	devtest.WriteFile(s.t, filepath.Join(dir, "word"), word)
	if out, err := s.Operate("skill", "add", dir, "--project", "lab"); err != nil {
		s.t.Fatal(out, err)
	}
}

//skerry:test slow
func TestACommandThatWaitsForChipsKeepsItsSkills(t *testing.T) {
	s := newSite(t, "", chips(1, ""), chips(1, ""))
	ann := s.Maker("ann", "lab")
	change := func(word string) {
		s.publishWord(word)
		ann.Prints(t, &skerryv1.RunOptions{Runner: "r1", Concurrent: new(true)}, "printf "+word+" > plot/word; tar cf own.tar plot", "")
		devtest.Succeed(t, ann.Art.DeclareArtifacts, &skerryv1.DeclareArtifactsRequest{Paths: []string{"own.tar"}})
	}
	submit := func(command, artifact string) string {
		e := ann.Start(t, command, &skerryv1.RunOptions{Npu: 1, SkillsArtifact: artifact, Concurrent: new(true), Background: true})
		if e.State != skerryv1.StateQueued {
			t.Fatalf("the command does not wait: %v", e)
		}
		return e.Id
	}
	ann.On(t, "r1", `mkdir plot; printf -- '---\nname: plot\ndescription: d\n---\n' > plot/SKILL.md`)
	s.hold("r1", 1)
	release := s.hold("r2", 1)

	want := map[string]string{submit("test -e /skills/plot || printf none", ""): "none"}
	change("one")
	want[submit(readSkill, "")] = "one"
	want[submit(readSkill, "own.tar")] = "one"
	change("two")
	want[submit(readSkill, "")] = "two"
	release()
	for id, word := range want {
		if e := ann.Wait(t, id); e.Runner != "r2" || e.GetStdout().GetText() != word {
			t.Errorf("want %q on r2, got %v", word, e)
		}
	}
}

//skerry:test slow
func TestACommandDoesNotVisitWithoutItsSkills(t *testing.T) {
	t.Run("their runner is down", func(t *testing.T) { waitsForItsHomesSkill(t, func(s site) { s.Crash("r3") }) })
	t.Run("deleted", func(t *testing.T) {
		waitsForItsHomesSkill(t, func(s site) {
			if out, err := s.Operate("skill", "delete", "plot", "--project", "lab"); err != nil {
				t.Fatal(out, err)
			}
			bob := s.Maker("bob", "lab")
			for i := range 17 { // more sets than a runner keeps
				s.publishWord(strconv.Itoa(i))
				bob.On(t, "r1", "true")
			}
		})
	})
}

// waitsForItsHomesSkill submits a command, and calls lose to make its skill unavailable to other runners.
func waitsForItsHomesSkill(t *testing.T, lose func(site)) {
	t.Helper()
	s := newSite(t, "", chips(1, ""), chips(1, ""), chips(0, ""))
	ann := s.Maker("ann", "lab")
	ann.On(t, "r1", "true")
	s.CA.Prints(t, &skerryv1.RunOptions{Runner: "r3"}, "true", "") // the admin's skills are stored there
	s.publishWord("one")
	releaseHome, releaseOther := s.hold("r1", 1), s.hold("r2", 1)
	e := ann.Start(t, readSkill, &skerryv1.RunOptions{Npu: 1, Background: true})
	s.awaitReason(ann.Mover, e.Id, "devices on r1 or r2")

	lose(s)
	releaseOther()
	s.awaitReason(ann.Mover, e.Id, "cannot get the project's skills")
	releaseHome()
	s.wantRun(ann.Mover, e, "r1", "one")
}

//skerry:test slow
func TestAnUnavailableSkillStopsNoOtherCommand(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(2, ""), chips(0, ""))
	ann := s.Maker("ann", "lab")
	ann.On(t, "r1", "true")
	s.CA.Prints(t, &skerryv1.RunOptions{Runner: "r3"}, "true", "")
	s.publishWord("one")
	s.Crash("r3")

	job := s.stay(ann.Mover)
	for _, options := range []*skerryv1.RunOptions{{Npu: 1, Concurrent: new(true)}, {Concurrent: new(true)}, {Join: job.Id}} {
		s.wantRun(ann.Mover, ann.Start(t, "echo ran", options), "r2", "ran\n")
	}
}

//skerry:test slow
func TestAllRanksGetTheSkillsOfTheSubmission(t *testing.T) {
	const fabric = "network: {policies: {fabric: {host: true, interface: lo, public: true}}}\n"
	for name, key := range map[string]string{"visits": "", "no visits": "scheduler: {visits: off}\n"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, key, chips(1, "")+fabric, chips(1, "")+fabric)
			ann := s.Maker("ann", "lab")
			ann.On(t, "r1", "true")
			s.publishWord("one")
			release := s.hold("r2", 1)
			gang := ann.Start(t, `test "$(`+readSkill+`)" = one`, &skerryv1.RunOptions{Npu: 1, Nodes: 2, Network: "fabric", Background: true})
			s.publishWord("two")
			release()
			if e := ann.Wait(t, gang.Id); e.State != skerryv1.StateCompleted {
				t.Errorf("a rank has another revision: %v", e)
			}
		})
	}
}

//skerry:test slow
func TestACommandVisitsOnceItsSkillsRunnerIsBack(t *testing.T) {
	s := newSite(t, "", chips(1, ""), chips(1, ""), chips(0, ""))
	ann := s.Maker("ann", "lab")
	s.CA.Prints(t, &skerryv1.RunOptions{Runner: "r3"}, "true", "")
	s.publishWord("one")
	ann.On(t, "r1", "true")
	s.hold("r1", 1)
	s.Crash("r3")
	e := ann.Start(t, readSkill, &skerryv1.RunOptions{Npu: 1, Background: true})
	s.awaitReason(ann.Mover, e.Id, "cannot get the project's skills")
	s.Nodes["r3"].Start()
	s.wantRun(ann.Mover, e, "r2", "one")
}
