{{/* The prefix of all names. A StatefulSet's name can have 52 characters. */}}
{{- define "skerry.name" -}}
{{- $name := contains "skerry" .Release.Name | ternary .Release.Name (print .Release.Name "-skerry") -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) -}}
{{- fail "the release's name cannot be part of a pod's name; use up to 33 of a-z, 0-9 and -, starting with a letter" -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- define "skerry.host" -}}
{{ include "skerry.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "skerry.endpoint" -}}
https://{{ include "skerry.host" . }}:7420
{{- end }}

{{/* The other templates take a part: a dict of root, its component's name, and its values. */}}

{{- define "skerry.selector" -}}
app.kubernetes.io/name: skerry
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .component }}
{{- end }}

{{/* An object's metadata. It is named after the component, unless the part has a name. */}}
{{- define "skerry.metadata" -}}
metadata:
  name: {{ .name | default (print (include "skerry.name" .root) "-" .component) }}
  namespace: {{ .root.Release.Namespace | quote }}
  labels:
    {{- include "skerry.selector" . | nindent 4 }}
    app.kubernetes.io/managed-by: {{ .root.Release.Service }}
{{- end }}

{{/* A pod's metadata. The part has its configuration's text, so that a change replaces the pod. */}}
{{- define "skerry.podMetadata" -}}
metadata:
  labels: {{ merge (include "skerry.selector" . | fromYaml) (.values.podLabels | default dict) | toJson }}
  annotations: {{ merge (dict "skerry/config" (sha256sum .config)) (.values.podAnnotations | default dict) | toJson }}
{{- end }}

{{/* A Service's variables would be named like the daemons' settings. */}}
{{- define "skerry.podSettings" -}}
enableServiceLinks: false
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- if and (not .values.schedulerName) (include "skerry.scheduler" .values) }}
schedulerName: {{ include "skerry.scheduler" .values }}
{{- end }}
{{- range $key, $value := pick .values "nodeSelector" "tolerations" "affinity" "priorityClassName" "runtimeClassName" "schedulerName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "skerry.image" -}}
image: {{ print .root.Values.image.repository ":" .root.Values.image.tag | quote }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* Without OnRootMismatch, each start would change the modes of all files on the volume. */}}
{{- define "skerry.user" -}}
securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch}
{{- end }}

{{- define "skerry.restricted" -}}
securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
{{- end }}

{{/* Continues a list with the user's items. It takes the indentation and the items. */}}
{{- define "skerry.items" -}}
{{- range last . }}
{{- print "- " (toJson .) | nindent (first $) }}
{{- end }}
{{- end }}

{{- define "skerry.claim" -}}
volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .values.volume.storageClass }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources: {requests: {storage: {{ .values.volume.size | quote }}}}
{{- end }}

{{/* Gives a StatefulSet's pods their DNS names, which they need to become ready. */}}
{{- define "skerry.headless" -}}
apiVersion: v1
kind: Service
{{ include "skerry.metadata" . }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "skerry.selector" . | nindent 4 }}
{{- end }}

{{/* A service account, and a Role whose rules follow. */}}
{{- define "skerry.role" -}}
{{- $name := print (include "skerry.name" .root) "-" .component -}}
apiVersion: v1
kind: ServiceAccount
{{ include "skerry.metadata" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "skerry.metadata" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .root.Release.Namespace | quote }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "skerry.metadata" . }}
{{- end }}

{{/* A Secret's volume. Naming its keys makes the pod wait until a coordinator has filled it. */}}
{{- define "skerry.secret" -}}
{secretName: {{ . }}, defaultMode: 256, items: [{key: token, path: token}, {key: ca.crt, path: ca.crt}]}
{{- end }}
