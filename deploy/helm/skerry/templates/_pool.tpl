{{/* The longest handover, in seconds. It includes the default, so that adding a pool seldom restarts the coordinators. */}}
{{- define "skerry.handover" -}}
{{- $longest := 0 }}
{{- range append (values .Values.pools) .Values.poolDefaults }}
{{- $longest = toDate "2006-01-02T15:04:05Z07:00" "1970-01-01T00:00:00Z" | mustDateModify (dig "handover" "0s" .) | unixEpoch | int | max $longest }}
{{- end }}
{{- $longest }}
{{- end }}

{{/* The grace period of a pod that outlasts the pilots. Its preStop hook uses all but the last 30 s or more. */}}
{{- define "skerry.outlastGrace" -}}
terminationGracePeriodSeconds: {{ include "skerry.handover" . | add 45 }}
{{- end }}

{{/* Makes a pilot's affinity prefer other nodes than those of the coordinators and the storage runner. The scheduler also applies it when it places those. */}}
{{- define "skerry.keepApart" -}}
{{- $selector := dict "matchLabels" (omit (include "skerry.selector" . | fromYaml) "app.kubernetes.io/component")
    "matchExpressions" (list (dict "key" "app.kubernetes.io/component" "operator" "In" "values" (list "coordinator" "storage"))) }}
{{- $term := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector) }}
{{- $key := "preferredDuringSchedulingIgnoredDuringExecution" }}
{{- $terms := append (dig "affinity" "podAntiAffinity" $key list .values) $term }}
{{- $_ := mergeOverwrite .values (dict "affinity" (dict "podAntiAffinity" (dict $key $terms))) }}
{{- end }}

{{/* One pool in the provisioner's file. The provisioner adds each pilot's name, flags and token to the Job. */}}
{{- define "skerry.pool" -}}
{{- include "skerry.keepApart" . }}
{{- with .values -}}
min: {{ int .min }}
max: {{ int .max }}
slots: {{ int .slots }}
devices: {{ int .devices.count }}
time_limit: {{ .timeLimit }}
handover: {{ .handover }}
idle_timeout: {{ .idleTimeout }}
start_timeout: {{ .startTimeout }}
labels: {{ toJson .labels }}
projects: {{ toJson .projects }}
volumes: {{ .config.volumes | default dict | keys | sortAlpha | toJson }}
{{- end }}
job: |
  metadata:
    labels:
      {{- include "skerry.selector" . | nindent 6 }}
      {{- with .values.kueueQueue }}
      kueue.x-k8s.io/queue-name: {{ quote . }}
      {{- end }}
  spec:
    {{- /* Kueue would suspend it too, but a Job must not bypass its queue while Kueue is missing. */}}
    suspend: {{ not (empty .values.kueueQueue) }}
    template: {{- include "skerry.runnerPod" . | nindent 6 }}
{{- end }}
