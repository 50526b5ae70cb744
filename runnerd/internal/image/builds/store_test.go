package builds

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type update = skerryv1.UpdateBuildRequest

var built = &skerryv1.BuildResult{ImageId: "sha256:1"}

// site has the builds of the agent ann.
type site struct {
	*Store
	t *testing.T
}

func withSite(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) { test(&site{New(t.TempDir()), t}) })
}

func (s *site) restart() { s.Store = New(s.dir) }

func (s *site) gives(reason string, err error) {
	s.t.Helper()
	if (err == nil) != (reason == "") || err != nil && problem.Of(problem.Connect(err)).GetReason() != reason {
		s.t.Fatalf("got %v, want %q", err, reason)
	}
}

func (s *site) create(reason, builder string) string {
	s.t.Helper()
	time.Sleep(time.Millisecond)
	id := ids.New(buildrecord.IDKind, 1, time.Now()).String()
	_, err := s.Create("ann", id, "r1", &skerryv1.CreateBuildRequest{Builder: builder, Labels: map[string]string{"by": builder}})
	s.gives(reason, err)
	return id
}

func (s *site) update(reason, id string, req *update) {
	s.t.Helper()
	req.BuildId = id
	_, err := s.Update("ann", req)
	s.gives(reason, err)
}

// shows compares the state and the lines from a position.
func (s *site) shows(id string, position uint32, want string) {
	s.t.Helper()
	res, err := s.Get("ann", &skerryv1.GetBuildRequest{BuildId: id, Position: &position})
	got := res.GetBuild().GetState()
	for _, line := range res.GetLines() {
		got += " " + line.GetText()
	}
	if got != want || err != nil {
		s.t.Fatalf("got %q, %v; want %q", got, err, want)
	}
}

func (s *site) lists(labels map[string]string, want ...string) {
	s.t.Helper()
	var got []string
	for token, more := "", true; more; more = token != "" {
		res, err := s.List("ann", &skerryv1.ListBuildsRequest{Limit: 2, Labels: labels, PageToken: token})
		s.gives("", err)
		for _, b := range res.GetBuilds() {
			got = append(got, b.GetId())
		}
		token = res.GetNextPageToken()
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("got %q, want %q", got, want)
	}
}

func lines(texts ...string) (all []*skerryv1.BuildLine) {
	for _, text := range texts {
		all = append(all, &skerryv1.BuildLine{Kind: buildrecord.Output, Text: text})
	}
	return all
}

func TestOneBuilderAppendsAcrossRestarts(t *testing.T) {
	for _, torn := range []string{"", "\x20\x0a", "\x00\x00\x00"} {
		withSite(t, func(s *site) {
			id := s.create("", "")
			s.shows(id, 0, "queued")
			s.update("", id, &update{Builder: "x", Lines: lines("a", "b")})
			file := filepath.Join(s.dir, "ann", id+logSuffix)
			data, _ := os.ReadFile(file)
			s.gives("", os.WriteFile(file, append(data, torn...), 0o600))
			time.Sleep(time.Hour)
			s.restart()
			s.update(problem.AlreadyExists, id, &update{Builder: "y"})
			s.update("", id, &update{Builder: "x", Position: 1, Lines: lines("repeated", "c")})
			s.shows(id, 1, "running b c")
			s.update("", id, &update{Builder: "x", Result: built})
			s.restart()
			s.update("", id, &update{Builder: "x", Position: 3, Lines: lines("late"), Result: &skerryv1.BuildResult{Error: "late"}})
			time.Sleep(time.Hour)
			s.shows(id, 0, "completed a b c")
			s.shows(id, 9, "completed")
		})
	}
}

func TestAbandonedBuildFailsForGood(t *testing.T) {
	withSite(t, func(s *site) {
		queued, dead, alive := s.create("", ""), s.create("", "x"), s.create("", "x")
		for range 2 {
			time.Sleep(buildrecord.Lease - time.Second)
			s.update("", alive, &update{Builder: "x"})
		}
		s.update("", dead, &update{Builder: "x", Result: built})
		s.restart()
		s.shows(dead, 0, "failed")
		s.shows(alive, 0, "running")
		s.shows(queued, 0, "queued")
		time.Sleep(maxQueued)
		s.shows(alive, 0, "failed")
		s.shows(queued, 0, "failed")
	})
}

func TestBadUpdates(t *testing.T) {
	withSite(t, func(s *site) {
		id, long := s.create("", ""), strings.Repeat("a", buildrecord.MaxLine)
		s.update(problem.LimitExceeded, id, &update{Builder: long})
		s.update(problem.LimitExceeded, id, &update{Builder: "x", Labels: map[string]string{"a": strings.Repeat(long, 33)}})
		s.update(problem.InvalidArgument, id, &update{})
		s.update(problem.InvalidArgument, id, &update{Builder: "x", Position: 1, Result: built})
		s.update(problem.InvalidArgument, id, &update{Builder: "x", Result: &skerryv1.BuildResult{}})
		s.update(problem.InvalidArgument, id, &update{Builder: "x", Lines: []*skerryv1.BuildLine{{}}})
		s.update(problem.LimitExceeded, id, &update{Builder: "x", Lines: lines(long + "a")})
		s.update(problem.NotFound, "../ann/"+id, &update{Builder: "x"})
		s.update("", id, &update{Builder: "x", Lines: slices.Repeat(lines(long), 254)})
		s.restart()
		s.update(problem.LimitExceeded, id, &update{Builder: "x", Position: 254, Lines: lines(long)})
		s.shows(id, 254, "running")
	})
}

func TestBuildsBelongToTheirAgent(t *testing.T) {
	withSite(t, func(s *site) {
		id := s.create("", "x")
		for _, other := range []string{"bob", "", ".", "bob/../ann"} {
			_, err := s.Get(other, &skerryv1.GetBuildRequest{BuildId: id})
			s.gives(problem.NotFound, err)
			s.gives(problem.NotFound, s.Delete(other, id))
			_ = s.Erase(other)
		}
		s.lists(nil, id)
		s.gives("", s.Erase("ann"))
		s.update(problem.NotFound, id, &update{Builder: "x"})
		s.lists(nil)
	})
}

func TestRetention(t *testing.T) {
	withSite(t, func(s *site) {
		s.limits = limits{builds: 3, bytes: 4000}
		a, b, c := s.create("", ""), s.create("", "x"), s.create("", "x")
		s.create(problem.LimitExceeded, "x")
		s.update("", b, &update{Builder: "x", Result: built})
		d := s.create("", "x")
		s.lists(nil, d, c, a)
		s.lists(map[string]string{"by": "x"}, d, c)

		s.gives("", s.Delete("ann", d))
		s.update("", c, &update{Builder: "x", Result: built, Lines: slices.Repeat(lines("line"), 300)})
		damaged := s.create("", "x")
		s.lists(nil, damaged, a)
		s.gives("", os.Truncate(filepath.Join(s.dir, "ann", damaged), 5))
		s.restart()
		s.lists(nil, a)

		for _, want := range []int{1, 0} {
			time.Sleep(keep)
			s.gives("", s.Sweep())
			if left, _ := filepath.Glob(s.dir + "/*/*"); len(left) != want {
				s.t.Errorf("got %q, want %d files", left, want)
			}
		}
	})
}

func TestFullDisk(t *testing.T) {
	withSite(t, func(s *site) {
		suitetest.Require(s.t, "a tmpfs mount", unix.Mount("none", s.dir, "tmpfs", 0, "size=64k"))
		defer func() { _ = unix.Unmount(s.dir, unix.MNT_DETACH) }()
		good, bad := s.create("", "x"), s.create("", "x")
		filler := filepath.Join(s.dir, "filler")
		_ = os.WriteFile(filler, make([]byte, 1<<20), 0o600)
		s.update(problem.Internal, good, &update{Builder: "x", Result: built})
		s.update(problem.Internal, good, &update{Builder: "x", Lines: lines("a")})
		s.shows(good, 0, "running")
		s.update("", bad, &update{Builder: "x", Lines: lines("a"), Result: &skerryv1.BuildResult{Error: "no space"}})
		s.shows(bad, 0, "failed")

		s.gives("", os.Remove(filler))
		s.update("", good, &update{Builder: "x", Lines: lines("a"), Result: built})
		s.gives("", s.Sweep())
		s.restart()
		s.shows(good, 0, "completed a")
		s.shows(bad, 0, "failed")
	})
}
