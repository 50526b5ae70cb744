{{- if .Values.pools }}
{{- $name := print (include "skerry.name" .) "-provisioner" }}
{{- $files := dict }}
{{- $pools := dict }}
{{- $kueue := "" }}
{{- range $pool, $given := .Values.pools }}
{{- $values := mergeOverwrite (deepCopy $.Values.poolDefaults) (deepCopy $given) }}
{{- $_ := set $values "resources" ($given.resources | default $values.resources) }}
{{- if gt (int $values.min) (int $values.max) }}
{{- fail (printf "pools.%s.min: is more than max; raise max" $pool) }}
{{- end }}
{{- $kueue = or $kueue $values.kueueQueue }}
{{- $file := printf "runnerd-%s.yaml" $pool }}
{{- $_ = set $files $file (mergeOverwrite (dict "proxy" "none") $values.config | toYaml) }}
{{- $pilot := dict "root" $ "component" "pilot" "values" $values "config" (get $files $file)
    "command" (list "runnerd" "pilot" "--config=/etc/skerry/runnerd.yaml" "--scratch=/var/lib/skerry")
    "configMap" (dict "name" $name "items" (list (dict "key" $file "path" "runnerd.yaml"))) }}
{{- $_ = set $pools $pool (include "skerry.pool" $pilot | fromYaml) }}
{{- end }}
{{- $config := dict "owner" $name "coordinator" (include "skerry.endpoint" .) "pools" $pools | toYaml }}
{{- $values := .Values.provisioner }}
{{- $part := dict "root" . "component" "provisioner" "values" $values "config" $config }}
{{- include "skerry.role" $part }}
rules:
  - {apiGroups: [batch], resources: [jobs], verbs: [create, list, delete]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [pods, events], verbs: [list]}
  {{- if $kueue }}
  - {apiGroups: [kueue.x-k8s.io], resources: [workloads], verbs: [list]}
  {{- end }}
  - {apiGroups: [""], resources: [pods/log], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}], verbs: [get]}
---
apiVersion: v1
kind: ConfigMap
{{ include "skerry.metadata" $part }}
data: {{- set $files "pools.yaml" $config | toYaml | nindent 2 }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "skerry.metadata" $part }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "skerry.selector" $part | nindent 6 }}
  template:
    {{- include "skerry.podMetadata" $part | nindent 4 }}
    spec:
      {{- include "skerry.podSettings" $part | nindent 6 }}
      serviceAccountName: {{ $name }}
      {{ include "skerry.user" $part }}
      containers:
        - name: provisioner
          {{- include "skerry.image" $part | nindent 10 }}
          command: [skerry-kube, provision, --config=/etc/skerry/pools.yaml, --secret=/run/skerry/admin, --ready=:7423]
          resources: {{ toJson $values.resources }}
          {{ include "skerry.restricted" $part }}
          {{- with $values.extraEnv }}
          env: {{ toJson . }}
          {{- end }}
          readinessProbe: {httpGet: {port: 7423}, periodSeconds: 2, timeoutSeconds: 5}
          volumeMounts:
            - {name: config, mountPath: /etc/skerry, readOnly: true}
            - {name: admin, mountPath: /run/skerry/admin, readOnly: true}
            {{- include "skerry.items" (list 12 $values.extraVolumeMounts) }}
      volumes:
        - {name: config, configMap: {name: {{ $name }}}}
        - {name: admin, secret: {{ include "skerry.secret" (print (include "skerry.name" .) "-admin") }}}
        {{- include "skerry.items" (list 8 $values.extraVolumes) }}
{{- end }}
