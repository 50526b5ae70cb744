package jobs

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"skerry.internal/internal/format/batch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	ownerLabel = "skerry/provisioner"
	poolLabel  = "skerry/pool"
	pilotLabel = "skerry/pilot"
	// digestAnnotation identifies the configuration that a Job was created from.
	digestAnnotation = "skerry/digest"

	tokenDir = "/run/skerry/join"
	tokenKey = "token"
	// keepEnded is how long a finished Job, and so its log, stays.
	keepEnded = time.Hour
)

// manifest returns a pilot's Job. It has no secret, and depends only on the configuration.
func (c *Config) manifest(pool, pilot string) *batchv1.Job {
	p := c.Pools[pool]
	job := p.template.DeepCopy()
	job.Name = pilot
	for key, value := range map[string]string{ownerLabel: c.Owner, poolLabel: pool, pilotLabel: pilot} {
		metav1.SetMetaDataLabel(&job.ObjectMeta, key, value)
		metav1.SetMetaDataLabel(&job.Spec.Template.ObjectMeta, key, value)
	}
	job.Spec.BackoffLimit = new(int32(0))
	job.Spec.TTLSecondsAfterFinished = new(int32(keepEnded / time.Second))

	pod := &job.Spec.Template.Spec
	pod.RestartPolicy = corev1.RestartPolicyNever
	pod.ActiveDeadlineSeconds = seconds(p.StartTimeout.D() + p.TimeLimit.D())
	pod.TerminationGracePeriodSeconds = seconds(batch.ReasonWait + p.Handover.D())
	secret := &corev1.SecretVolumeSource{SecretName: pilot, DefaultMode: new(int32(0o400))}
	pod.Volumes = append(pod.Volumes, corev1.Volume{Name: "join", VolumeSource: corev1.VolumeSource{Secret: secret}})

	runner := &pod.Containers[0]
	runner.VolumeMounts = append(runner.VolumeMounts, corev1.VolumeMount{Name: "join", MountPath: tokenDir, ReadOnly: true})
	for _, arg := range append(p.flags(pilot), c.Coordinator) {
		runner.Args = append(runner.Args, strings.ReplaceAll(arg, "$", "$$")) // the kubelet expands $(NAME)
	}

	text, _ := json.Marshal(job) // a Job always encodes
	metav1.SetMetaDataAnnotation(&job.ObjectMeta, digestAnnotation, fmt.Sprintf("%x", sha256.Sum256(text)))
	return job
}

func (p *Pool) flags(pilot string) []string {
	flags := []string{"--scheduler=kubernetes", "--name=" + pilot, "--token-file=" + tokenDir + "/" + tokenKey,
		fmt.Sprint("--cpus=", p.cpus()), fmt.Sprint("--memory=", p.amount(corev1.ResourceMemory)), fmt.Sprint("--devices=", *p.Devices),
		fmt.Sprint("--slots=", p.spec().Slots), fmt.Sprint("--time-limit=", p.TimeLimit.D()), fmt.Sprint("--handover=", p.Handover.D()),
		"--label=" + skerryv1.LabelPool + "=" + p.name}
	for _, key := range slices.Sorted(maps.Keys(p.Labels)) {
		flags = append(flags, "--label="+key+"="+p.Labels[key])
	}
	return flags
}

// avoid makes a pod prefer other nodes than those on which pilots failed.
func avoid(pod *corev1.PodSpec, nodes []string) {
	if len(nodes) == 0 {
		return
	}
	others := corev1.PreferredSchedulingTerm{Weight: 100}
	for _, node := range nodes { // a field's requirement takes one value
		others.Preference.MatchFields = append(others.Preference.MatchFields,
			corev1.NodeSelectorRequirement{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpNotIn, Values: []string{node}})
	}
	pod.Affinity = cmp.Or(pod.Affinity, &corev1.Affinity{})
	pod.Affinity.NodeAffinity = cmp.Or(pod.Affinity.NodeAffinity, &corev1.NodeAffinity{})
	preferred := &pod.Affinity.NodeAffinity.PreferredDuringSchedulingIgnoredDuringExecution
	*preferred = append(*preferred, others)
}

func seconds(d time.Duration) *int64 { return new(int64(d / time.Second)) }

// tokenSecret takes a Job that the server has created.
func tokenSecret(job *batchv1.Job, token string) *corev1.Secret {
	owner := metav1.OwnerReference{APIVersion: "batch/v1", Kind: "Job", Name: job.Name, UID: job.UID}
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: job.Name, OwnerReferences: []metav1.OwnerReference{owner}},
		Immutable:  new(true),
		Data:       map[string][]byte{tokenKey: []byte(token)},
	}
}
