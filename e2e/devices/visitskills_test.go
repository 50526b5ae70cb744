package devices

import (
	"path/filepath"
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
	s := newSite(t, "", chips(1, ""), chips(1, ""), chips(0, ""))
	ann := s.Maker("ann", "lab")
	s.CA.Prints(t, &skerryv1.RunOptions{Runner: "r3"}, "true", "") // the admin's skills are stored there
	s.publishWord("one")
	ann.Prints(t, &skerryv1.RunOptions{Runner: "r1"}, readSkill, "one")
	s.Crash("r3")
	release := s.hold("r1", 1)

	e := ann.Start(t, readSkill, &skerryv1.RunOptions{Npu: 1, Background: true})
	s.awaitReason(ann.Mover, e.Id, "cannot get the project's skills")
	release()
	if e = ann.Wait(t, e.Id); e.Runner != "r1" || e.GetStdout().GetText() != "one" {
		t.Errorf("want the skill at home, got %v", e)
	}
}
