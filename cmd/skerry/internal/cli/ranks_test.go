package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestRanksAreShown(t *testing.T) {
	wrote := &skerryv1.Changes{Created: []string{"out/a"}, CreatedCount: 1}
	exited := &skerryv1.Verdict{Kind: skerryv1.VerdictExited, ExitCode: new(int32(7)), Rank: new(uint32(0))}
	e := &skerryv1.Execution{Id: "ex_1", State: skerryv1.StateFailed, Verdict: exited, Ranks: []*skerryv1.Rank{
		{Runner: "a", State: skerryv1.StateFailed},
		{Rank: 1, Runner: "b", Changes: wrote, Branch: "br_1", BranchExpires: timestamppb.New(time.Now().Add(time.Hour))},
		{Rank: 2, Runner: "c", Changes: wrote, Branch: "br_2", BranchExpires: timestamppb.New(time.Now().Add(-time.Hour))},
		{Rank: 3, Runner: "d", Changes: &skerryv1.Changes{}, Branch: "br_3", WaitingFor: "8 chips\x1b[2J"},
	}}
	file, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	a := &app{stdout: file, stderr: file}
	if err := printExecution(a, e); err != nil {
		t.Fatal(err)
	}
	if ended(a, e) == nil {
		t.Error("a failed gang exits with 0")
	}
	out, _ := os.ReadFile(file.Name())
	for text, want := range map[string]bool{
		"exited 7 on rank 0": true, "failed on rank 0, which exited with 7": true, "waits for 8 chips": true, "A out/a": true,
		"skerry file get --branch br_1": true, "its copy expired": true, "2 ranks changed files": true, "br_2": false, "br_3": false, "\x1b": false,
	} {
		if strings.Contains(string(out), text) != want {
			t.Errorf("%q: want %t in\n%s", text, want, out)
		}
	}
}
