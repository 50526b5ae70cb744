//go:build kubernetes

package kubernetes

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// These are the steps of docs/operate/backup.md. With three coordinators, the Service also leads to followers.
func TestBackupRestoresAnEmptyRelease(t *testing.T) {
	const describe = `find . -mindepth 1 -printf '%y %m %l %p\n' | sort; find . -type f -exec sha256sum {} + | sort`
	r := install(t, "coordinators: {replicas: 3}\npools: {cpu: {}}")
	agents := []agent{r.agent("ann"), r.agent("bob", "pool=cpu")}
	trees := map[string]string{}
	for _, a := range agents {
		a.WantOutput(t, "mkdir -p a/b; ln -s b a/link; echo $RANDOM >a/b/text; head -c 5000000 /dev/urandom >large", a.options(), "")
		trees[a.token] = r.sh("SKERRY_TOKEN=" + a.token + ` skerry sh "` + describe + `"`)
	}
	r.sh("SKERRY_TOKEN=" + agents[1].token + " skerry artifact declare a/b/text --name saved")
	devtest.WantTexts(t, r.sh("skerry cluster backup backup; skerry cluster backup backup"), "copied 4 of 4", "copied 0 of 4")

	r.sh(`helm uninstall skerry --wait --cascade foreground; kubectl delete pvc --all
		helm install skerry "$CHART" -f base.yaml -f values.yaml --wait`)
	r.connect()
	devtest.WantTexts(t, r.sh("skerry cluster restore --force backup"), "restored 4 of 4")
	for token, want := range trees {
		if got := r.sh("SKERRY_TOKEN=" + token + ` skerry sh --wait 2m "` + describe + `"`); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
	r.sh("export SKERRY_TOKEN=" + agents[1].token + `; skerry artifact get saved -o saved; skerry file cat a/b/text | cmp - saved`)
	r.await("kubectl exec skerry-coordinator-1 -- skerry cluster status", "is healthy")
}
