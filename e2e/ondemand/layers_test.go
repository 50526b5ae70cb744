package ondemand

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI11ASnapshotOfAnIncompleteImageIsWholeOnItsSource(t *testing.T) {
	t.Parallel()
	// Under a root daemon, the chmod and the mv copy no content into the writable layer.
	const change = "echo more >>/etc/os-release; rm /bin/vi; chmod 600 /data/1; mv /data /moved; ln -s moved /data"
	const show, changed = "cat /etc/os-release; ls /bin/vi; stat -c %a /moved/1", "ID=imagetest\nmore\n600\n"
	withEachUser(t, "", func(t *testing.T, s *site) {
		x := s.startCold(borrower)
		x.Prints(change, "")
		fork := s.running(devtest.Succeed(t, s.ann.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}).Instances[0])
		fork.Prints(show, changed)
		coldtest.WantIncomplete(s.owner, s.image, borrower)

		devtest.Succeed(t, s.owner.Images.DeleteImage, &skerryv1.DeleteImageRequest{Image: s.image})
		x.Halt()
		s.image = "kept"
		devtest.Succeed(t, s.ann.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.ID, Name: s.image})
		if where := s.owner.Where(s.image); !slices.Equal(where, []string{"kept on " + lender}) {
			t.Errorf("the snapshot is at %q", where)
		}
		devtest.Succeed(t, s.ann.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: fork.ID})
		s.Crash(borrower)
		s.RestartAfter(lender, "")
		s.Join("next", coldtest.OneID, "")
		next := s.startOn("next")
		next.Prints(show, changed)
		wantWhole(next)
		s.revive(borrower) // the cleanup deletes its instances
	})
}

func TestABuildLeavesItsBaseIncomplete(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	dir := t.TempDir()
	devtest.WriteFile(t, filepath.Join(dir, "Dockerfile"), "FROM app\nENV WORD=one\nRUN echo $WORD >/made\nCOPY Dockerfile /\nRUN echo two >>/made; rm /bin/vi\n")
	build := func() string {
		return s.CommandAs(s.ann.Token, "image", "build", "--runner", borrower, "--tag", "task", dir)
	}
	build()
	s.image = "task"
	x := s.startCold(borrower)
	x.Prints("cat /made; ls /Dockerfile /bin/vi 2>/dev/null; true", "one\ntwo\n/Dockerfile\n")
	if strings.Contains(s.Nodes[borrower].Log.String(), "image no longer loads on demand") {
		t.Error("the build has copied the whole image")
	}
	id := x.Get().ImageId
	build()
	if images := devtest.Succeed(t, s.owner.Images.ListImages, &skerryv1.ListImagesRequest{Image: s.image}).Images; images[0].Id != id {
		t.Error("the second build has not used the cache")
	}

	s.allowCopy()
	s.Eventually("the image is complete and verified", func() bool {
		outcomes, _ := filepath.Glob(filepath.Join(s.Dir, borrower, "images", "*", id[len("sha256:"):]+".index", "outcome.json"))
		return len(outcomes) > 0
	})
	s.Crash(lender)
	wantWhole(x)
	wantFault(x, "")
}
