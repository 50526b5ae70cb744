{{/* The pod of a runner, the storage runner or a pilot. The part also has its command and its configMap's volume. */}}
{{- define "skerry.runnerPod" -}}
{{- $name := include "skerry.name" .root }}
{{- $permanent := ne .component "pilot" }}
{{- $devices := .values.devices | default dict }}
{{- $resources := deepCopy (.values.resources | default dict) }}
{{- if $devices.count }}
{{- $chips := dict $devices.resource (int $devices.count) }}
{{- $resources = mergeOverwrite $resources (dict "limits" $chips "requests" $chips) }}
{{- end }}
{{- $ascend := include "skerry.ascendFiles" .values | fromJson }}
{{- include "skerry.podMetadata" . }}
spec:
  {{- include "skerry.podSettings" . | nindent 2 }}
  automountServiceAccountToken: false
  {{- if eq .component "runner" }}
  terminationGracePeriodSeconds: {{ add .values.drainSeconds 120 }}
  {{- else if eq .component "storage" }}
  {{ include "skerry.outlastGrace" .root }}
  {{- end }}
  {{- if not .values.privileged }}
  {{ include "skerry.user" . }}
  {{- if ne .component "storage" }}
  hostUsers: false
  {{- end }}
  {{- end }}
  containers:
    - name: runnerd
      {{- include "skerry.image" . | nindent 6 }}
      command: {{ toJson .command }}
      resources: {{ toJson $resources }}
      {{- if eq .component "storage" }}
      {{ include "skerry.restricted" . }}
      lifecycle: {preStop: {exec: {command: [skerry-kube, hook, pre-stop, {{ $name }}-coordinator.{{ .root.Release.Namespace }}.svc]}}}
      {{- else if .values.privileged }}
      securityContext: {privileged: true, runAsUser: 0}
      {{- else }}
      securityContext: {procMount: Unmasked, seccompProfile: {type: Unconfined}, appArmorProfile: {type: Unconfined}}
      {{- end }}
      env:
        {{- /* Skerry trusts its home even if all users can write there, as in an emptyDir. */}}
        - {name: HOME, value: /var/lib/skerry}
        {{- if $permanent }}
        - {name: POD_CPUS, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: "1"}}}
        - {name: SKERRY_RUNNERD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: SKERRY_RUNNERD_PEER_ADVERTISE, value: "$(SKERRY_RUNNERD_NAME).{{ $name }}-{{ .component }}.{{ .root.Release.Namespace }}.svc:7430"}
        {{- else }}
        - {name: POD_EPHEMERAL_STORAGE, valueFrom: {resourceFieldRef: {resource: limits.ephemeral-storage, divisor: "1"}}}
        {{- end }}
        {{- if and $devices.count $devices.fromAnnotation }}
        - {name: ASCEND_VISIBLE_DEVICES, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['{{ $devices.resource }}']"}}}
        {{- end }}
        {{- include "skerry.items" (list 8 .values.extraEnv) }}
      {{- if $permanent }}
      ports:
        - {name: peer, containerPort: 7430}
        - {name: metrics, containerPort: 9464}
      {{- /* There is no liveness probe, because a restart would kill all sandboxes. */}}
      readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 10}
      {{- end }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/skerry}
        - {name: config, mountPath: /etc/skerry, readOnly: true}
        {{- if $permanent }}
        - {name: join, mountPath: /run/skerry/join, readOnly: true}
        {{- end }}
        {{- range $i, $path := $devices.hostPaths }}
        - {name: host-{{ $i }}, mountPath: {{ quote $path }}, readOnly: true}
        {{- end }}
        {{- include "skerry.items" (list 8 $ascend.mounts) }}
        {{- include "skerry.items" (list 8 .values.extraVolumeMounts) }}
  volumes:
    - {name: config, configMap: {{ toJson .configMap }}}
    {{- if $permanent }}
    - {name: join, secret: {{ include "skerry.secret" (print $name "-runner-join") }}}
    {{- else }}
    - {name: data, emptyDir: {}}
    {{- end }}
    {{- range $i, $path := $devices.hostPaths }}
    - {name: host-{{ $i }}, hostPath: {path: {{ quote $path }}}}
    {{- end }}
    {{- include "skerry.items" (list 4 $ascend.volumes) }}
    {{- include "skerry.items" (list 4 .values.extraVolumes) }}
{{- end }}

{{/* The objects of the permanent runners, or of the storage runner. The part also has replicas and flags. */}}
{{- define "skerry.runnerSet" -}}
{{- $name := print (include "skerry.name" .root) "-" .component }}
{{- $own := dict "data_dir" "/var/lib/skerry/runnerd" "coordinators" (list (include "skerry.endpoint" .root))
    "metrics_listen" ":9464" "peer" (dict "listen" ":7430") "storage_only" (eq .component "storage") }}
{{- $_ := set . "config" (mergeOverwrite (dict "proxy" "none") (deepCopy .values.config) $own | toYaml) }}
{{- $_ = set . "configMap" (dict "name" $name) }}
{{- $_ = set . "command" (concat (list "runnerd" "pod" "--token-file=/run/skerry/join/token" "--cpus=$(POD_CPUS)") .flags) }}
{{- include "skerry.headless" . }}
---
apiVersion: v1
kind: ConfigMap
{{ include "skerry.metadata" . }}
data:
  runnerd.yaml: | {{- .config | nindent 4 }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "skerry.metadata" . }}
spec:
  replicas: {{ int .replicas }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ .values.updateStrategy | default "RollingUpdate" }}}
  selector:
    matchLabels: {{- include "skerry.selector" . | nindent 6 }}
  template: {{- include "skerry.runnerPod" . | nindent 4 }}
  {{- include "skerry.claim" . | nindent 2 }}
{{- end }}
