package devtest

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Maker is an agent of a project that works with artifacts.
type Maker struct {
	*Mover
	Art rpc.ArtifactServiceClient
}

func (a *Apart) Maker(name, project string) *Maker {
	a.T.Helper()
	res, err := a.CA.Tokens.CreateToken(a.T.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: name, Project: project}))
	if err != nil {
		a.T.Fatal(err)
	}
	h := &http.Client{Transport: Bearer(res.Msg.Secret)}
	return &Maker{&Mover{Client: a.Client(res.Msg.Secret)}, rpc.NewArtifactServiceClient(h, a.Ready.Endpoint)}
}

func (m *Maker) Read(t *testing.T, name string) (string, error) {
	t.Helper()
	res, err := m.Art.ReadArtifact(t.Context(), connect.NewRequest(&skerryv1.ReadArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Name: name}}))
	if err != nil {
		return "", err
	}
	return res.Msg.Text, nil
}

// Find gives the agent's workspace with this id.
func (m *Mover) Find(t testing.TB, id string) *skerryv1.Workspace {
	t.Helper()
	res, err := m.Workspaces.ListWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListWorkspacesRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range res.Msg.Workspaces {
		if w.Id == id {
			return w
		}
	}
	t.Fatalf("no workspace %s: %v", id, res.Msg.Workspaces)
	return nil
}

func (m *Mover) Cat(t testing.TB, sel *skerryv1.WorkspaceSelector, path string) string {
	t.Helper()
	res, err := m.Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Workspace: sel, Path: path}))
	if err != nil {
		t.Fatalf("read %s: %v", path, err)
	}
	return res.Msg.Text
}

// Mover is an agent's client with what transfers need.
type Mover struct {
	*Client
	Tr rpc.TransferServiceClient
}

func (a *Apart) Mover(name string) *Mover {
	c, secret := a.Agent(name)
	return &Mover{c, rpc.NewTransferServiceClient(&http.Client{Transport: Bearer(secret)}, a.Ready.Endpoint)}
}

// On runs a command on a runner and gives its record.
func (m *Mover) On(t testing.TB, runner, command string) *skerryv1.Execution {
	t.Helper()
	return m.Wait(t, m.Start(t, command, &skerryv1.RunOptions{Runner: runner}).Id)
}

// Workspace gives the id of the agent's workspace on a runner.
func (m *Mover) Workspace(t testing.TB, runner string) string {
	t.Helper()
	res, err := m.Workspaces.ListWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListWorkspacesRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range res.Msg.Workspaces {
		if w.Runner == runner {
			return w.Id
		}
	}
	t.Fatalf("no workspace on %s: %v", runner, res.Msg.Workspaces)
	return ""
}

func (m *Mover) Transfer(t testing.TB, req *skerryv1.StartTransferRequest, mappings ...string) *skerryv1.Transfer {
	t.Helper()
	for _, text := range mappings {
		from, to, _ := strings.Cut(text, ":")
		req.Mappings = append(req.Mappings, &skerryv1.TransferMapping{Source: from, Target: to})
	}
	res, err := m.Tr.StartTransfer(t.Context(), connect.NewRequest(req))
	if err != nil {
		t.Fatal(err)
	}
	return res.Msg.Transfer
}

// Ended waits for the end, over failures of calls, and gives all outcomes.
func (m *Mover) Ended(t testing.TB, id string) (*skerryv1.Transfer, map[string]*skerryv1.TransferFile) {
	t.Helper()
	var last *skerryv1.Transfer
	waittest.For(t, "the transfer ends", func() error {
		res, err := m.Tr.GetTransfer(t.Context(), connect.NewRequest(&skerryv1.GetTransferRequest{TransferId: id, WaitMs: 2000, FileLimit: 1}))
		if err != nil {
			return err
		}
		if last = res.Msg.Transfer; !skerryv1.TransferEnded(last.State) {
			return fmt.Errorf("it is %v", last)
		}
		return nil
	})
	return last, m.outcomes(t, id)
}

func (m *Mover) outcomes(t testing.TB, id string) map[string]*skerryv1.TransferFile {
	t.Helper()
	all := map[string]*skerryv1.TransferFile{}
	token := ""
	for {
		var res *connect.Response[skerryv1.GetTransferResponse]
		waittest.For(t, "the transfer's files", func() (err error) {
			res, err = m.Tr.GetTransfer(t.Context(), connect.NewRequest(&skerryv1.GetTransferRequest{TransferId: id, FileLimit: 1000, PageToken: token}))
			if err == nil && res.Msg.FilesUnavailable != "" {
				return errors.New(res.Msg.FilesUnavailable)
			}
			return err
		})
		for _, f := range res.Msg.Files {
			if all[f.Path] != nil {
				t.Fatalf("%s has two outcomes", f.Path)
			}
			all[f.Path] = f
		}
		if token = res.Msg.NextPageToken; token == "" {
			return all
		}
	}
}
