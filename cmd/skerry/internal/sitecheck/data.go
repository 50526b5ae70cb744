package sitecheck

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/bearer"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const wheelName = "skerry_check-1-py3-none-any.whl"

// wheel has a module that prints a text. Writes to memory cannot fail.
func wheel(text string) []byte {
	const info = "skerry_check-1.dist-info/"
	var out, record bytes.Buffer
	archive := zip.NewWriter(&out)
	add := func(name, content string) {
		f, _ := archive.Create(name)
		_, _ = f.Write([]byte(content))
		sum := sha256.Sum256([]byte(content))
		fmt.Fprintf(&record, "%s,sha256=%s,%d\n", name, base64.RawURLEncoding.EncodeToString(sum[:]), len(content))
	}
	add("skerry_check.py", fmt.Sprintf("if __name__ == '__main__':\n    print(%q)\n", text))
	add(info+"METADATA", "Metadata-Version: 2.1\nName: skerry-check\nVersion: 1\n")
	add(info+"WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
	add(info+"RECORD", record.String()+info+"RECORD,,\n")
	_ = archive.Close()
	return out.Bytes()
}

func (t *trial) environment(ctx context.Context) (string, error) {
	if t.config != nil && !t.config.Environments.Enabled {
		return "", Skipped.because("set environments.enabled", "the runner keeps no environments")
	}
	if err := t.write(ctx, t.home, wheelName, wheel(t.name)); err != nil {
		return "", err
	}
	made, err := whenFree(ctx, t.agent, t.api.Environments.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "check", Language: "python",
		Packages: []string{"--no-index", "./" + wheelName}, IdempotencyKey: nonce()})
	if err != nil {
		return "", err
	}
	revision := made.Revision
	for revision.State == "building" {
		res, err := instanceio.Call(ctx, t.api.Environments.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: revision.Id, WaitMs: new(uint32(pollMS))})
		if err != nil {
			return "", err
		}
		revision = res.Revision
	}
	if f := revision.Failure; revision.State != "ready" {
		return "", Failed.because("", "the build with %s ended as %s at step %q: %s", revision.Manager, revision.State, f.GetStep(), f.GetDetail())
	}
	return revision.Manager + " installed a wheel, and a command imported it",
		t.expect(ctx, "python -m skerry_check", &skerryv1.RunOptions{EnvironmentId: made.Environment.Id}, t.name)
}

// transfer copies a file from a child's workspace, and another one to it. Their contents differ,
// because a store would not fetch what it has.
func (t *trial) transfer(ctx context.Context) (string, error) {
	peer := t.home
	if peers := t.site.peers(t.home); t.target.pool == nil && len(peers) > 0 {
		peer = peers[0].Name
	}
	token, err := t.mint(ctx, &skerryv1.CreateTokenRequest{Subject: t.name + "-peer", Parent: t.name})
	if err != nil {
		return "", err
	}
	child, in, out := bearer.With(ctx, token), make([]byte, 256<<10), make([]byte, 256<<10)
	_, _ = rand.Read(in) // never fails
	_, _ = rand.Read(out)
	if err := t.write(child, peer, "in", in); err != nil {
		return "", NotRun.because("run skerry check "+peer, "the other runner, %s, stores no file: %s", peer, findingOf(err).detail)
	}
	list, err := instanceio.Call(child, t.api.Workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{})
	if len(list.GetWorkspaces()) == 0 {
		return "", cmp.Or(err, NotRun.because(runAgain, "the workspace on %s was deleted", peer))
	}
	inward, err := t.copy(ctx, list.Workspaces[0].Id, t.workspace, "in")
	if err != nil {
		return "", err
	}
	if err := t.expect(ctx, "sha256sum in", nil, fmt.Sprintf("%x  in", sha256.Sum256(in))); err != nil {
		return "", err
	}
	if err := t.write(ctx, t.home, "out", out); err != nil {
		return "", err
	}
	outward, err := t.copy(ctx, t.workspace, list.Workspaces[0].Id, "out")
	if err != nil {
		return "", err
	}
	got, err := t.download(child, "out")
	if err == nil && !bytes.Equal(got, out) {
		err = Failed.because("check the disks of both runners", "the file has other content on %s", peer)
	}
	return fmt.Sprintf("files came from %s (%s) and went there (%s)", peer, inward, outward), err
}

func (t *trial) copy(ctx context.Context, from, to, path string) (route string, _ error) {
	started, err := instanceio.Call(ctx, t.api.Transfers.StartTransfer, &skerryv1.StartTransferRequest{Source: from, Target: to,
		Mappings: []*skerryv1.TransferMapping{{Source: path, Target: path}}, IdempotencyKey: nonce()})
	if err != nil {
		return "", err
	}
	for {
		res, err := instanceio.Call(ctx, t.api.Transfers.GetTransfer, &skerryv1.GetTransferRequest{TransferId: started.Transfer.Id, WaitMs: pollMS})
		switch x := res.GetTransfer(); {
		case err != nil:
			return "", err
		case x.State == skerryv1.StateCompleted:
			return x.Route, nil
		case x.State != skerryv1.StateQueued && x.State != skerryv1.StateRunning:
			why := x.Problem
			for _, file := range res.Files {
				why = cmp.Or(why, file.Problem)
			}
			return "", Failed.because("", "the transfer from %s to %s ended as %s: %s", x.Source.GetRunner(), x.Target.GetRunner(), x.State, why.GetMessage())
		}
	}
}
