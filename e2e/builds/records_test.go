package builds

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
)

func TestBuildRecords(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Dockerfile("FROM busybox:1\nARG CODE=0\nRUN printf 'said\\377'; exit $CODE\n")
	u.Expect(`newest() { skerry image builds list | awk 'NR == 2 { print $1 }'; }
		skerry image build -t good:1 . > image
		skerry image builds logs --follow $(newest)
		skerry image builds list | grep -cf image
		fails skerry image build --build-arg CODE=3 .
		skerry image builds logs $(newest)
		fails skerry image builds logs --follow $(newest)
		skerry image builds list
		newest > id`,
		"=> Dockerfile:3: RUN", "\nsaid\ufffd\n1\n", "said\ufffd\n=> error: Dockerfile:3: the command exited with code 3", " failed\n", "failed", "code 3", "completed", "good:1")
	u.Expect(`fails skerry image build -t early:1 -t MyApp .; skerry image list | sed -n /early/p | wc -l`, `--tag: "MyApp" is not`, "\n0\n")
	other := u
	_, other.Token = u.Agent("bob")
	other.Expect(`fails skerry image builds logs $(cat id); skerry image builds list | wc -l`, "no such build", "\n1\n")
}

func TestBuildRecordOutlastsItsPilotUntilAPurge(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	pilot := s.Pilot("cpu", "")
	admin := devtest.ImageUser{Dev: s.Dev, T: t, Dir: t.TempDir(), Token: s.Ready.Token}
	u := admin
	u.Token = strings.Fields(admin.Shell("skerry token create --agent ada --runner-scope 'store,cpu-pilot-*'"))[0]
	u.Dockerfile("FROM busybox:1\nRUN echo said\n")
	u.Shell("skerry image load --name busybox:1 " + imagetest.Busybox(t).ArchiveFile(t, "") + "; skerry image build --runner cpu -t task:1 .")
	s.Retire(pilot)
	s.RestartAfter("store", "true")
	admin.Shell("skerry runner drain store")
	u.Expect(`skerry image builds logs --follow $(skerry image builds list | grep -o 'bd_\w*')`, "\nsaid\n")

	records := s.Dir + "/store/images/builds/ada"
	admin.Shell("test -d " + records + "; skerry agent purge ada --yes --undo-period 0")
	s.AwaitDeletions()
	admin.Shell("test ! -e " + records)
}
