package workspaces

import (
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestSyncCallsKeepTheRulesOfPaths(t *testing.T) {
	t.Parallel()
	c, _ := devtest.Shared(t).Agent("ann")
	c.Sh(t, "mkdir -p d/full .ssh .git; echo key >.ssh/id; echo key >.env; touch .git/HEAD d/full/f gone; ln -s .ssh keys; ln -s d link")
	download := func(req *skerryv1.DownloadFileRequest) (entries []*skerryv1.ManifestEntry, _ error) {
		stream, err := c.Files.DownloadFile(t.Context(), connect.NewRequest(req))
		if err != nil {
			return nil, err
		}
		defer stream.Close()
		for stream.Receive() {
			entries = append(entries, stream.Msg().Manifest...)
		}
		return entries, stream.Err()
	}
	entries, err := download(&skerryv1.DownloadFileRequest{Manifest: true})
	if err != nil || len(entries) != 10 {
		t.Errorf("%v, %v", entries, err)
	}
	for _, e := range entries {
		if secret := string(e.Path) == ".env" || string(e.Path) == ".ssh"; secret != e.Sensitive || secret && len(e.Sha256)+int(e.Size) > 0 {
			t.Error(e)
		}
	}
	for name, reason := range map[string]string{"d/full/f": "", ".env": problem.PathSensitive, ".ssh/id": problem.PathSensitive, "keys/id": problem.NotFound, "../x": problem.PathOutside} {
		if _, err := download(&skerryv1.DownloadFileRequest{Archive: true, Entries: [][]byte{[]byte(name)}}); problem.Of(err).GetReason() != reason {
			t.Errorf("%s: %v", name, err)
		}
	}

	header := &skerryv1.UploadHeader{Archive: true}
	for _, name := range []string{"gone", "missing", "", "../x", ".env", ".git/HEAD", "keys/id", "link/full/f", "d/full"} {
		header.DeletePaths = append(header.DeletePaths, []byte(name))
	}
	stream := c.Files.UploadFile(t.Context())
	stream.Send(&skerryv1.UploadFileRequest{Part: &skerryv1.UploadFileRequest_Header{Header: header}})
	if res, err := stream.CloseAndReceive(); err != nil || res.Msg.Archive.SkippedCount != 7 {
		t.Fatalf("%v, %v", res, err)
	}
	c.Prints(t, nil, "find . -type f | LC_ALL=C sort | xargs", "./.env ./.git/HEAD ./.ssh/id ./d/full/f\n")
}
