package devices

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	readSkill    = "cat /skills/plot/word"
	fabricPolicy = "network: {policies: {fabric: {host: true, interface: lo, public: true}}}\n"
)

// publishWord publishes a revision of the skill "plot" in the project "lab".
func (s site) publishWord(word string) {
	s.t.Helper()
	s.publishSkill(s.writeSkill(word))
}

// writeSkill returns a directory with the skill "plot".
func (s site) writeSkill(word string) string {
	s.t.Helper()
	dir := s.t.TempDir()
	devtest.WriteFile(s.t, filepath.Join(dir, "SKILL.md"), "---\nname: plot\ndescription: d\n---\n")
	devtest.WriteFile(s.t, filepath.Join(dir, "word"), word)
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "bin"), 0o755), os.WriteFile(filepath.Join(dir, "bin", "run"), nil, 0o755)); err != nil {
		s.t.Fatal(err)
	}
	return dir
}

func (s site) publishSkill(dir string) {
	s.t.Helper()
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

// withLostSkill runs a test for each way in which a skill loses its source. r3 stores the skill, which ann's home r1 has unpacked.
func withLostSkill(t *testing.T, r1, r2 string, test func(s site, ann *devtest.Maker, lose func())) {
	for name, lose := range map[string]func(site){
		"its runner is down": func(s site) { s.Crash("r3") },
		"deleted": func(s site) {
			if out, err := s.Operate("skill", "delete", "plot", "--project", "lab"); err != nil {
				s.t.Fatal(out, err)
			}
			bob := s.Maker("bob", "lab")
			for i := range 17 { // more sets than a runner keeps
				s.publishWord(strconv.Itoa(i))
				bob.On(s.t, "r1", "true")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "", r1, r2, chips(0, ""))
			ann := s.Maker("ann", "lab")
			s.CA.Prints(t, &skerryv1.RunOptions{Runner: "r3"}, "true", "") // the admin's skills are stored there
			s.publishWord("one")
			ann.On(t, "r1", "true")
			test(s, ann, func() { lose(s) })
		})
	}
}

//skerry:test slow
func TestAVisitorGetsALostSkillFromItsHome(t *testing.T) {
	for name, atHome := range map[string]int{"a busy home": 1, "a home without chips": 0} {
		t.Run(name, func(t *testing.T) {
			withLostSkill(t, chips(atHome, ""), chips(1, ""), func(s site, ann *devtest.Maker, lose func()) {
				if atHome > 0 {
					s.hold("r1", 1)
				}
				release := s.hold("r2", 1)
				e := ann.Start(s.t, readSkill+"; stat -c %a /skills/plot/word /skills/plot/bin/run", &skerryv1.RunOptions{Npu: 1, Background: true})
				s.awaitReason(ann.Mover, e.Id, "devices on")
				lose()
				release()
				s.wantRun(ann.Mover, e, "r2", "one644\n755\n")
			})
		})
	}
}

//skerry:test slow
func TestAFormerHomeLendsALostSkill(t *testing.T) {
	withLostSkill(t, chips(0, ""), chips(1, ""), func(s site, ann *devtest.Maker, lose func()) {
		release := s.hold("r2", 1)
		e := ann.Start(s.t, readSkill, onChips(1))
		lose()
		s.MustReassign(s.workspace(ann.Mover).Id, "r2", false)
		release()
		s.wantRun(ann.Mover, e, "r2", "one")
	})
}

//skerry:test slow
func TestAllRanksGetALostSkill(t *testing.T) {
	withLostSkill(t, chips(1, "")+fabricPolicy, chips(1, "")+fabricPolicy, func(s site, ann *devtest.Maker, lose func()) {
		release := s.hold("r2", 1)
		gang := ann.Start(s.t, `test "$(`+readSkill+`)" = one`, &skerryv1.RunOptions{Npu: 1, Nodes: 2, Network: "fabric", Background: true})
		lose()
		release()
		if e := ann.Wait(s.t, gang.Id); e.State != skerryv1.StateCompleted {
			s.t.Errorf("a rank lacks the skill: %v", e)
		}
	})
}

//skerry:test slow
func TestJoinsAndReadsOnAVisitGetTheSkillsOfTheHome(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""), chips(0, ""))
	ann, bob := s.Maker("ann", "lab"), s.Maker("bob", "lab")
	ann.On(t, "r1", "true")
	job := s.stay(ann.Mover)
	s.CA.Prints(t, &skerryv1.RunOptions{Runner: "r3"}, "true", "")
	s.publishWord("one")
	bob.On(t, "r1", "true")
	s.Crash("r3")

	page := devtest.Succeed(t, ann.Files.ReadFile, &skerryv1.ReadFileRequest{Path: "/skills/plot/word"})
	if !strings.Contains(page.String(), "one") {
		t.Errorf("read: %v", page)
	}
	s.wantRun(ann.Mover, ann.Start(t, readSkill, &skerryv1.RunOptions{Join: job.Id}), "r2", "one")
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
	for name, key := range map[string]string{"visits": "", "no visits": "scheduler: {visits: off}\n"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, key, chips(1, "")+fabricPolicy, chips(1, "")+fabricPolicy)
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
