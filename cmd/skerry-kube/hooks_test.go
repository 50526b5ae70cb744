package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	"sigs.k8s.io/yaml"

	"skerry.internal/cmd/skerry-kube/internal/jobs"
	"skerry.internal/config"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test needs=helm
func TestChartLetsPilotsEndFirst(t *testing.T) {
	all := render(t, `
pools:
  fast: {handover: 10s}
  plain: {}
  slow:
    handover: 1h30m
    affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: own}}]}}
`)
	for _, name := range []string{"coordinator", "storage"} {
		pod := all["StatefulSet/skerry-"+name].pod(t)
		if hook := pod.Containers[0].Lifecycle.PreStop.Exec.Command; !slices.Contains(hook, "pre-stop") || *pod.TerminationGracePeriodSeconds != 5400+45 {
			t.Errorf("%s has the hook %v, and %d s", name, hook, *pod.TerminationGracePeriodSeconds)
		}
	}
	if hook := all["Pod/skerry-uninstall"].Metadata.Annotations["helm.sh/hook"]; hook != "pre-delete" {
		t.Errorf("the uninstall's hook is %q", hook)
	}
	var cfg jobs.Config
	if err := config.Load(&cfg, config.Source{Path: all["ConfigMap/skerry-provisioner"].file(t, "pools.yaml")}); err != nil {
		t.Fatal(err)
	}
	for pool, want := range map[string]int{"fast": 1, "plain": 1, "slow": 2} {
		var job batchv1.Job
		if err := yaml.Unmarshal([]byte(cfg.Pools[pool].Job), &job); err != nil {
			t.Fatal(err)
		}
		terms := job.Spec.Template.Spec.Affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution
		if len(terms) != want || !slices.Equal(terms[want-1].PodAffinityTerm.LabelSelector.MatchExpressions[0].Values, []string{"coordinator", "storage"}) {
			t.Errorf("the pool %s avoids %v", pool, terms)
		}
	}
}

func TestUpgradeNamesOnlyBusyPermanentRunners(t *testing.T) {
	quiet := []*skerryv1.Runner{{Name: "empty"}, {Name: "pilot", Pool: "cpu", Running: 1}, {Name: "storage", StorageOnly: true, Queued: 1}}
	if text := describeDrains(quiet); text != "" {
		t.Errorf("without work: %s", text)
	}
	text := describeDrains(append(quiet, &skerryv1.Runner{Name: "idle", Instances: &skerryv1.RunnerInstances{Live: 1}}))
	if !strings.Contains(text, "waits for idle (commands: 0, instances: 1), each") {
		t.Errorf("with an idle instance: %s", text)
	}
}

// Helm waits five minutes by default, which is less than one drain or handover.
func TestManualGivesHelmTimeForDrains(t *testing.T) {
	for _, page := range []string{"operate/kubernetes.md", "operate/kubernetes-pools.md"} {
		text, err := os.ReadFile("../../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		for _, command := range regexp.MustCompile(`(?m)^helm (upgrade|rollback|uninstall) .*--wait.*`).FindAllString(string(text), -1) {
			if !strings.Contains(command, "--timeout") {
				t.Errorf("%s: %s", page, command)
			}
		}
	}
}
