package devtest

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// PureWheel is a wheel with one module, whose VALUE is the version's text.
func PureWheel(name, version string) (string, []byte) {
	info := name + "-" + version + ".dist-info/"
	files := map[string]string{name + ".py": fmt.Sprintf("VALUE = %q\n", version),
		info + "METADATA": "Metadata-Version: 2.1\nName: " + name + "\nVersion: " + version + "\n",
		info + "WHEEL":    "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"}
	record := ""
	for path, content := range files {
		sum := sha256.Sum256([]byte(content))
		record += fmt.Sprintf("%s,sha256=%s,%d\n", path, base64.RawURLEncoding.EncodeToString(sum[:]), len(content))
	}
	files[info+"RECORD"] = record + info + "RECORD,,\n"
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for path, content := range files {
		if f, err := z.Create(path); err == nil {
			_, _ = f.Write([]byte(content))
		}
	}
	_ = z.Close()
	return name + "-" + version + "-py3-none-any.whl", b.Bytes()
}

// Keeper is an agent's client with environments.
type Keeper struct {
	*Client
	T   *testing.T
	Env rpc.EnvironmentServiceClient
}

func (a *Apart) Keeper(name string) *Keeper {
	c, secret := a.Agent(name)
	return &Keeper{c, a.T, rpc.NewEnvironmentServiceClient(&http.Client{Transport: Bearer(secret)}, a.Ready.Endpoint)}
}

// Ended waits for a change and wants it ready.
func (k *Keeper) Ended(rev *skerryv1.EnvironmentRevision) *skerryv1.EnvironmentRevision {
	k.T.Helper()
	for deadline := waittest.Deadline(k.T); time.Now().Before(deadline); {
		res, err := k.Env.GetRevision(k.T.Context(), connect.NewRequest(&skerryv1.GetRevisionRequest{RevisionId: rev.GetId(), WaitMs: Millis(20 * time.Second)}))
		if err != nil {
			k.T.Fatal(err)
		}
		if r := res.Msg.GetRevision(); r.GetState() != "building" {
			if r.GetState() != "ready" {
				k.T.Fatalf("revision %d is %s: %v", r.GetNumber(), r.GetState(), r.GetFailure())
			}
			return r
		}
	}
	k.T.Fatal("the change does not end")
	return nil
}

// Wheel puts one into the workspace on a runner and installs it.
func (k *Keeper) Wheel(env, runner, name, version string) *skerryv1.EnvironmentRevision {
	k.T.Helper()
	file, content := PureWheel(name, version)
	if _, err := k.Files.WriteFile(k.T.Context(), connect.NewRequest(&skerryv1.WriteFileRequest{Workspace: &skerryv1.WorkspaceSelector{Runner: runner}, Path: file, Content: &skerryv1.WriteFileRequest_Data{Data: content}})); err != nil {
		k.T.Fatal(err)
	}
	res, err := k.Env.InstallPackages(k.T.Context(), connect.NewRequest(&skerryv1.InstallPackagesRequest{EnvironmentId: env, Packages: []string{"./" + file}}))
	if err != nil {
		k.T.Fatal(err)
	}
	return k.Ended(res.Msg.GetRevision())
}

func (k *Keeper) MakeEnvironment(t *testing.T) string {
	t.Helper()
	made, err := k.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
	if err != nil {
		t.Fatal(err)
	}
	k.Ended(made.Msg.Revision)
	return made.Msg.Environment.Id
}
