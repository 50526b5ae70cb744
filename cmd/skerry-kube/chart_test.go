package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"skerry.internal/cmd/skerry-kube/internal/jobs"
	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
	"skerry.internal/config"
	"skerry.internal/internal/testkit/tooltest"
)

const chart = "../../deploy/helm/skerry"

const allValues = `
image: {pullSecrets: [{name: login}]}
coordinators: {replicas: 3, config: {replication: {policy: on_commit}, tls: {names: [a.example]}}}
service: {type: LoadBalancer, externalNames: [b.example], annotations: {a: b}}
runners:
  devices: {count: 2, resource: huawei.com/npu, fromAnnotation: true}
  schedulerName: volcano
  extraEnv: [{name: A, value: "b: c"}]
  extraVolumes: [{name: cann, hostPath: {path: /usr/local/Ascend}}]
  extraVolumeMounts: [{name: cann, mountPath: /usr/local/Ascend}]
  config: {keep_executions: 20000000, labels: {note: "yes"}}
pools:
  npu: {max: 0, devices: {count: 8}, kueueQueue: lab, resources: {requests: {cpu: 96, memory: 512Gi}}, config: {volumes: {data: {path: /data, projects: [bio]}}}}
  cpu: {privileged: false}
monitor: {enabled: true, labels: {release: prometheus}}
`

func helm(t *testing.T, values string, args ...string) (string, error) {
	t.Helper()
	tooltest.Require(t, "helm")
	cmd := exec.Command(tooltest.Dir+"/helm/bin/helm", append(args, chart, "--values=-")...)
	cmd.Stdin, cmd.Env = strings.NewReader(values), []string{"HOME=" + t.TempDir()}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// object has the parts of a manifest that the tests read.
type object struct {
	Kind             string
	Metadata         metav1.ObjectMeta
	Data, StringData map[string]string
	Spec             struct{ Template json.RawMessage }
}

// render returns the objects by KIND/NAME.
func render(t *testing.T, values string) map[string]object {
	t.Helper()
	if out, err := helm(t, values, "lint", "--strict"); err != nil {
		t.Fatal(out)
	}
	out, err := helm(t, values, "template", "skerry")
	if err != nil {
		t.Fatal(out)
	}
	all := map[string]object{}
	for text := range strings.SplitSeq(out, "\n---\n") {
		var o object
		if err := yaml.Unmarshal([]byte(text), &o); err != nil {
			t.Fatal(err, text)
		}
		all[o.Kind+"/"+o.Metadata.Name] = o
	}
	return all
}

func (o object) pod(t *testing.T) corev1.PodSpec {
	t.Helper()
	var template corev1.PodTemplateSpec
	if err := yaml.UnmarshalStrict(o.Spec.Template, &template); err != nil {
		t.Fatalf("%s: %v", o.Metadata.Name, err)
	}
	return template.Spec
}

func (o object) file(t *testing.T, name string) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(o.Data[name]), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

//skerry:test needs=helm
func TestChartRendersWhatTheDaemonsAccept(t *testing.T) {
	samples := []string{"", allValues}
	for _, page := range []string{"kubernetes.md", "kubernetes-pools.md"} {
		text, err := os.ReadFile("../../docs/operate/" + page)
		if err != nil {
			t.Fatal(err)
		}
		for _, block := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(text, -1) {
			samples = append(samples, string(block[1]))
		}
	}
	for _, values := range samples {
		checkObjects(t, values)
	}
}

func checkObjects(t *testing.T, values string) {
	t.Helper()
	for name, o := range render(t, values) {
		if o.Kind == "Secret" && len(o.Data)+len(o.StringData) > 0 {
			t.Errorf("%s has data, which Helm would store", name)
		}
		if o.Spec.Template != nil && *o.pod(t).EnableServiceLinks {
			t.Errorf("%s gets the variables of Services", name)
		}
		for file := range o.Data {
			if err := load(o.file(t, file)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

//skerry:test needs=helm
func TestChartAppliesReleasedValues(t *testing.T) {
	text, err := os.ReadFile("../../e2e/compat/testdata/helm.yaml")
	if err != nil {
		t.Fatal(err)
	}
	values := string(text)
	checkObjects(t, values)
	out, err := helm(t, values, "template", "skerry")
	if err != nil {
		t.Fatal(out)
	}
	marker := regexp.MustCompile(`\bkept-[a-z-]+|\b7\d\d+`)
	applied := marker.FindAllString(out, -1)
	for _, value := range marker.FindAllString(values, -1) {
		if !slices.Contains(applied, value) {
			t.Errorf("no object has the value %s", value)
		}
	}
}

func load(path string) error {
	if filepath.Base(path) == "pools.yaml" {
		return config.Load(&jobs.Config{}, config.Source{Path: path})
	}
	daemon := regexp.MustCompile(`^[a-z]+`).FindString(filepath.Base(path))
	cmd := exec.Command(filepath.Join(cmp.Or(os.Getenv("SKERRY_BIN"), "../../bin"), daemon), "--print-config", "--config", path)
	cmd.Env = []string{"SKERRY_COORDINATOR_ADVERTISE=https://pod:7420", "SKERRY_COORDINATOR_CLUSTER_ADVERTISE=pod:7422"}
	if filepath.Base(path) == "runnerd.yaml" {
		cmd.Env = []string{"SKERRY_RUNNERD_PEER_ADVERTISE=pod:7430"}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

//skerry:test needs=helm
func TestChartPassesTheAllocationOn(t *testing.T) {
	all := render(t, allValues)
	pod := all["StatefulSet/skerry-runner"].pod(t)
	runner := pod.Containers[0]
	fromVolcano := func(v corev1.EnvVar) bool {
		return v.Name == "ASCEND_VISIBLE_DEVICES" && v.ValueFrom.FieldRef.FieldPath == "metadata.annotations['huawei.com/npu']"
	}
	if chips := runner.Resources.Limits["huawei.com/npu"]; chips.Value() != 2 || !slices.Contains(runner.Command, "--devices=2") || !slices.ContainsFunc(runner.Env, fromVolcano) {
		t.Errorf("the runner's chips: %v", &runner)
	}
	if !slices.Contains(runner.Command, "--drain=600s") || *pod.TerminationGracePeriodSeconds != 720 || *pod.AutomountServiceAccountToken {
		t.Errorf("the runner's pod: %v", &pod)
	}
	var cfg jobs.Config
	if err := config.Load(&cfg, config.Source{Path: all["ConfigMap/skerry-provisioner"].file(t, "pools.yaml")}); err != nil {
		t.Fatal(err)
	}
	spec := jobs.NewSite(cfg, &kubeapi.Client{}).Common().Pools[1].Spec()
	if spec.MaxPilots != 0 || spec.Npus != 8 || spec.Cpus != 96 || spec.Memory != 496<<30 || !slices.Equal(spec.Volumes, []string{"data"}) {
		t.Errorf("the pool offers %v", spec)
	}
	if job := cfg.Pools["cpu"].Job; strings.Contains(job, "privileged") || !strings.Contains(job, "hostUsers: false") {
		t.Errorf("an unprivileged pool has the Job\n%s", job)
	}
}

//skerry:test needs=helm
func TestChartRefusesBadValues(t *testing.T) {
	for values, want := range map[string]string{
		"coordinators: {replicas: 2}":       "/coordinators/replicas",
		"runners: {device: {count: 8}}":     "'device' not allowed",
		"runners: {drainSeconds: 10m}":      "/runners/drainSeconds",
		"runners: {config: {data_dir: /a}}": "/runners/config/data_dir",
		"runners: {drainSeconds: }":         "drainSeconds",
		"pools: {NPU_a: {}}":                "NPU_a",
		"pools: {a: {timeLimit: 4}}":        "/pools/a/timeLimit",
		"pools: {a: {min: 2}}":              "pools.a.min: is more than max",
		"image: {tag: 1.10}":                "/image/tag",
	} {
		if out, err := helm(t, values, "template", "skerry"); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: got %.300s, want %s", values, out, want)
		}
	}
}
