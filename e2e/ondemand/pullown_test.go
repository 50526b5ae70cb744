package ondemand

import (
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAPullCopiesAnAgentsOwnImages(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	u := devtest.ImageUser{Dev: a.Dev, T: t, Dir: t.TempDir()}
	_, u.Token = a.Agent("ann")
	u.Dockerfile("FROM loaded\nRUN echo built >/made\n")
	unnamed := u.Shell(`skerry image load --runner one --name loaded ` + imagetest.Busybox(t).ArchiveFile(t, "") + ` >/dev/null
		skerry image build --runner one -t built . >/dev/null
		id=$(skerry instance start --runner one --image loaded)
		skerry sh --instance $id 'echo snapshot >/made'; skerry instance snapshot $id --name snapshot >/dev/null
		skerry sh --instance $id 'echo unnamed >/made'; skerry instance snapshot $id; skerry instance delete $id >/dev/null`)

	bob := u
	_, bob.Token = a.Agent("bob")
	for _, ref := range []string{"built", unnamed} {
		bob.Expect("fails skerry image pull --runner two "+ref+"; skerry image list | wc -l", "125 ", "\n1\n")
	}
	u.Expect("skerry image list --runner two | wc -l", "1\n")

	u.Expect(`skerry image pull --runner two loaded; skerry image tag loaded tagged >/dev/null
		skerry image pull --runner two tagged; skerry image pull --runner two built; skerry image pull built
		printf '%s\n' snapshot `+unnamed+` built | skerry image pull --runner two --file - >/dev/null
		fails skerry image pull --runner two --platform linux/`+imagetest.Foreign+` built`, "sha256:", "platform: the image")
	a.Nodes["one"].Kill()
	u.Expect(`for image in built snapshot `+unnamed+` tagged; do
			id=$(skerry instance start --runner two --image $image); skerry sh --instance $id 'cat /made 2>/dev/null || echo base'; skerry instance delete $id >/dev/null
		done`, "built\nsnapshot\nunnamed\nbase\n")
}

func TestAPullCompletesAnAgentsOwnImage(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.Root, "")
	instance := s.owner.Instance(borrower, s.image)
	coldtest.WantIncomplete(s.owner, s.image, borrower)
	req := &skerryv1.PullImageRequest{Reference: s.image, Runner: borrower, IfMissing: true}
	if devtest.Succeed(t, s.owner.Images.PullImage, req).AlreadyStored || coldtest.Incomplete(s.owner, s.image, borrower) {
		t.Errorf("the copy was not completed: %q", s.owner.Where(s.image))
	}
	if !devtest.Succeed(t, s.owner.Images.PullImage, req).AlreadyStored {
		t.Error("the image was copied again")
	}
	s.Nodes[lender].Kill()
	s.owner.Want(&skerryv1.RunOptions{Instance: instance}, read(7), sum(7))
}

func TestAPullCopiesAnAgentsOwnImageForAPool(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	pilot := s.Pilot("cpu", "")
	owner := coldtest.Site{Apart: s.Apart}.Owner(s.MachinesOf(t, "ann").Token)
	id := owner.Upload(pilot, "", imagetest.Busybox(t)).Id
	other := coldtest.Site{Apart: s.Apart}.Owner(s.MachinesOf(t, "bob").Token)
	devtest.Refuse(t, other.Images.PullImage, &skerryv1.PullImageRequest{Reference: id, Pool: "cpu"}, problem.NotFound, "")
	devtest.Succeed(t, owner.Images.PullImage, &skerryv1.PullImageRequest{Reference: id, Pool: "cpu"})
	if where := owner.Where(id); !slices.ContainsFunc(where, func(text string) bool { return strings.Contains(text, "store") }) {
		t.Errorf("the image is at %q", where)
	}
}
