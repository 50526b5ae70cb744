package sitecheck

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	imageName = "skerry-check:1"
	// collectBash copies the host's bash and its libraries to the directory image.
	collectBash = `
mkdir -p image/{bin,etc,tmp,root}
echo root:x:0:0::/root:/bin/bash >image/etc/passwd
for word in /bin/bash $(LD_TRACE_LOADED_OBJECTS=1 /bin/bash </dev/null); do
	if [[ $word == /* ]]; then install -D "$word" "image$word"; fi
done`
)

// imageArchive has the format of docker save. Writes to memory cannot fail.
func imageArchive(layer []byte, architecture string) *bytes.Buffer {
	var out bytes.Buffer
	archive := tar.NewWriter(&out)
	add := func(name string, data []byte) {
		_ = archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(data))})
		_, _ = archive.Write(data)
	}
	add("layer.tar", layer)
	add("config.json", fmt.Appendf(nil, `{"architecture":%q,"os":"linux","rootfs":{"type":"layers","diff_ids":["sha256:%x"]}}`, architecture, sha256.Sum256(layer)))
	add("manifest.json", []byte(`[{"Config":"config.json","Layers":["layer.tar"]}]`))
	_ = archive.Close()
	return &out
}

func (t *trial) loadImage(ctx context.Context) error {
	switch {
	case t.host.Instances == nil:
		return NotRun.because("upgrade it", "the runner is too old for instances")
	case strings.HasPrefix(t.host.Tier, "containerd"):
		return Skipped.because("use bubblewrap in sandbox.backends", "containerd runs no instances")
	case t.config != nil && t.config.Instances.Max == 0:
		return Skipped.because("raise instances.max", "the runner allows no instances")
	case t.host.Instances.Problem != "":
		return Failed.because("", "%s", t.host.Instances.Problem)
	}
	if err := t.expect(ctx, collectBash, nil, ""); err != nil {
		return err
	}
	layer, err := t.download(ctx, "image")
	if err != nil {
		return err
	}
	_, err = instanceio.Send(ctx, t.api.Images.UploadImage, &skerryv1.UploadImageRequest{Name: imageName, Runner: t.used[len(t.used)-1]},
		imageArchive(layer, t.host.Instances.Architecture), func(data []byte) *skerryv1.UploadImageRequest { return &skerryv1.UploadImageRequest{Data: data} })
	return err
}

func (a *agent) startInstance(ctx context.Context, runner, key string, spec *skerryv1.InstanceSpec) (*skerryv1.Instance, error) {
	res, err := whenFree(ctx, a, a.api.Instances.StartInstance, &skerryv1.StartInstanceRequest{Spec: spec, Runner: runner, IdempotencyKey: key, WaitMs: new(uint32(pollMS))})
	if err != nil {
		return nil, err
	}
	return instanceio.Await(ctx, a.api.Instances, res.Instance, func(string) {})
}

func (a *agent) deleteInstance(ctx context.Context, in *skerryv1.Instance) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), briefLimit)
	defer cancel()
	_, _ = instanceio.Call(ctx, a.api.Instances.DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: in.Id}) // the purge does it otherwise
}

func (t *trial) instance(ctx context.Context) (_ string, err error) {
	defer func() { t.noInstances = err }()
	if err := t.loadImage(ctx); err != nil {
		return "", err
	}
	in, err := t.startInstance(ctx, t.target.name, nonce(), &skerryv1.InstanceSpec{Image: imageName})
	if err != nil {
		return "", err
	}
	defer t.deleteInstance(ctx, in)
	if err := t.expect(ctx, "echo kept >/etc/check; echo uid $UID", &skerryv1.RunOptions{Instance: in.Id}, "uid 0"); err != nil {
		return "", err
	}
	if _, err := instanceio.Call(ctx, t.api.Instances.StopInstance, &skerryv1.StopInstanceRequest{InstanceId: in.Id}); err != nil {
		return "", err
	}
	resumed, err := whenFree(ctx, t.agent, t.api.Instances.ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: in.Id})
	if err != nil {
		return "", err
	}
	if _, err := instanceio.Await(ctx, t.api.Instances, resumed.Instance, func(string) {}); err != nil {
		return "", err
	}
	return "an image was loaded, and root's change outlasted a stop", t.expect(ctx, `echo "$(</etc/check)"`, &skerryv1.RunOptions{Instance: in.Id}, "kept")
}

// bind mounts a new directory of this host, as skerry docker does.
func (t *trial) bind(ctx context.Context) (string, error) {
	switch {
	case runtime.GOOS != "linux":
		return "", Skipped.because("run the check on a login node", "only a Linux host's directories can be mounted")
	case t.noInstances != nil && findingOf(t.noInstances).status == Skipped:
		return "", t.noInstances
	case t.noInstances != nil:
		return "", NotRun.because("see the check named instance", "it needs a working instance")
	}
	dir, grant := filepath.Join(cmp.Or(t.options.BindDir, os.Getenv("HOME"), os.TempDir()), "skerry-"+t.name), hostbind.Name{UID: os.Getuid(), ID: nonce()}
	defer os.RemoveAll(dir)
	defer grant.Remove()
	if err := offer(dir, grant, t.name); err != nil {
		return "", NotRun.because("name a writable directory with --bind-dir", "%v", err)
	}
	in, err := t.startInstance(ctx, t.target.name, grant.ID,
		&skerryv1.InstanceSpec{Image: imageName, BindGrant: grant.String(), Mounts: []*skerryv1.InstanceMount{{HostPath: dir, Path: "/bind"}}})
	if problem.Of(err).GetReason() == problem.Unsupported && t.options.BindDir == "" {
		f := findingOf(err)
		return "", Skipped.because(f.remedy, "binds from your home would be copied: %s", strings.TrimPrefix(f.detail, problem.Of(err).Field+": "))
	}
	if err != nil {
		return "", err
	}
	defer t.deleteInstance(ctx, in)
	if err := t.expect(ctx, `umask 077; printf %s "$(</bind/in)" >/bind/out`, &skerryv1.RunOptions{Instance: in.Id}, ""); err != nil {
		return "", err
	}
	hostbind.Refresh(dir)
	if got, err := os.ReadFile(filepath.Join(dir, "out")); err != nil || string(got) != t.name {
		return "", Failed.because("", "this host reads %.100q from the instance's file instead of %q (error: %v)", got, t.name, err)
	}
	return "an instance and this host read each other's files", nil
}

// offer creates a directory with a file, and allows an agent to mount it. The grant's ID is the start's key.
func offer(dir string, grant hostbind.Name, agent string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "in"), []byte(agent), 0o600); err != nil {
		return err
	}
	f, err := hostbind.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	id, _, err := hostbind.Identify(f)
	if err != nil {
		return err
	}
	return grant.Write(hostbind.Grant{Agent: agent, Key: grant.ID, Sources: map[string]hostbind.Source{dir: {Identity: id, Writable: true}}})
}
