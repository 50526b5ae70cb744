//go:build bench

package instances

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/e2btest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// harness uses a listener in a process of its own, as on a cluster.
func (b instanceBench) harness() *e2btest.Harness {
	return &e2btest.Harness{URL: e2btest.Start(b.T, devtest.BinDir, "SKERRY_ENDPOINT="+b.D.Ready.Endpoint).URL, Key: b.Token, Template: b.image}
}

// adapter compares one command in one instance through both APIs.
func (b instanceBench) adapter() {
	h := b.harness()
	var s e2btest.Sandbox
	if err := h.Call("POST /sandboxes", fmt.Sprintf(`{"templateID":%q}`, b.image), &s); err != nil {
		b.T.Fatal(err)
	}
	x := b.Adopt("in_" + s.SandboxID)
	api := x.Client().Executions
	ms := medians(151, func() {
		if _, err := h.Run(s, "true"); err != nil {
			b.T.Fatal(err)
		}
	}, func() {
		devtest.Succeed(b.T, api.RunCommand, &skerryv1.RunCommandRequest{Program: "/bin/bash", Args: []string{"-l", "-c", "true"}, Options: x.Options()})
	})
	b.T.Logf("bash -l -c true through the E2B listener: %.2f ms; through the API %.2f ms; %.2f ms more (budget 2)", ms[0], ms[1], ms[0]-ms[1])
}

func (b instanceBench) perMinute(n int, episode func(int) error) float64 {
	began := time.Now()
	if err := e2btest.Each(n, 16, episode); err != nil {
		b.T.Fatal(err)
	}
	return float64(n) / time.Since(began).Minutes()
}

// peerEpisode has the steps of Harness.Episode. Each command line has @ for the episode's name.
func (b instanceBench) peerEpisode(start, upload, exec, remove string) func(int) error {
	return func(i int) error {
		do := func(line string, more ...string) string {
			argv := append(strings.Fields(strings.ReplaceAll(line, "@", fmt.Sprint("episode", i))), more...)
			return b.run(peerUser(line), argv...)
		}
		do(start)
		defer do(remove)
		do(upload)
		for n := range e2btest.Commands {
			do(exec, "bash", "-l", "-c", e2btest.Step(n))
		}
		return e2btest.Verify(do(exec, "bash", "-l", "-c", "bash "+e2btest.VerifierPath), nil)
	}
}

// episodes gives the peers fewer, which take longer.
func (b instanceBench) episodes() {
	const ours, theirs = 200, 64
	verifier := devtest.WriteFile(b.T, filepath.Join(b.peers, "verify.sh"), e2btest.Verifier)
	b.shell(nil, "chmod a+r verify.sh")
	skerry := b.perMinute(ours, b.harness().Episode)
	apptainer := b.perMinute(theirs, b.peerEpisode(apptainerProgram+" instance start --bind "+verifier+":/mnt/verify.sh"+apptainerIsolation+"@",
		apptainerProgram+" exec instance://@ cp /mnt/verify.sh "+e2btest.VerifierPath, apptainerProgram+" exec instance://@", apptainerProgram+" instance stop --force @"))
	podman := b.perMinute(theirs, b.peerEpisode(b.podman("run --detach --name @"+podmanIsolation+b.image+" sleep 1000"),
		b.podman("cp "+verifier+" @:"+e2btest.VerifierPath), b.podman("exec @"), b.podman("rm --force --time 0 @")))
	b.T.Logf("episodes per minute, 16 at a time: %.0f; Apptainer %.0f, Podman %.0f; %.1f x the better peer (budget 5)", skerry, apptainer, podman, skerry/max(apptainer, podman))
}
