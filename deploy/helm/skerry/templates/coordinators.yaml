{{- $release := include "skerry.name" . }}
{{- $name := print $release "-coordinator" }}
{{- $domain := printf "%s.%s.svc" $name .Release.Namespace }}
{{- $values := .Values.coordinators }}
{{- $host := include "skerry.host" . }}
{{- $names := concat (list $release (trimSuffix ".svc" $host) $host (print $host ".cluster.local")) .Values.service.externalNames (dig "tls" "names" list $values.config) }}
{{- $own := dict "data_dir" "/var/lib/skerry/coordinator" "listen" ":7420" "metrics_listen" ":7421" "cluster" (dict "listen" ":7422") "tls" (dict "names" $names) }}
{{- $part := dict "root" . "component" "coordinator" "values" $values "config" (mergeOverwrite (deepCopy $values.config) $own | toYaml) }}
{{- include "skerry.headless" $part }}
---
apiVersion: v1
kind: ConfigMap
{{ include "skerry.metadata" $part }}
data:
  coordinator.yaml: | {{- $part.config | nindent 4 }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "skerry.metadata" $part }}
spec:
  replicas: {{ int $values.replicas }}
  serviceName: {{ $name }}
  {{- /* A pod cannot become ready without a second one. Updates still take one at a time. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "skerry.selector" $part | nindent 6 }}
  template:
    {{- include "skerry.podMetadata" $part | nindent 4 }}
    spec:
      {{- include "skerry.podSettings" $part | nindent 6 }}
      serviceAccountName: {{ $name }}
      {{ include "skerry.outlastGrace" . }}
      {{ include "skerry.user" $part }}
      {{- if not $values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "skerry.selector" $part | nindent 20 }}
      {{- end }}
      containers:
        - name: coordinator
          {{- include "skerry.image" $part | nindent 10 }}
          command:
            - skerry-kube
            - coordinator
            - --release={{ $release }}
            - --name=$(POD_NAME)
            - --data-dir={{ $own.data_dir }}
            {{- /* Always three, so that adding members does not restart the first. */}}
            {{- range until 3 }}
            - --peers={{ $name }}-{{ . }}.{{ $domain }}:7420
            {{- end }}
          resources: {{ toJson $values.resources }}
          {{ include "skerry.restricted" $part }}
          lifecycle: {preStop: {exec: {command: [skerry-kube, hook, pre-stop, 127.0.0.1]}}}
          workingDir: /tmp
          env:
            - {name: HOME, value: /var/lib/skerry}
            - {name: POD_HANDOVER, value: {{ include "skerry.handover" . }}s}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: SKERRY_COORDINATOR_ADVERTISE, value: "https://$(POD_NAME).{{ $domain }}:7420"}
            - {name: SKERRY_COORDINATOR_CLUSTER_ADVERTISE, value: "$(POD_NAME).{{ $domain }}:7422"}
            {{- include "skerry.items" (list 12 $values.extraEnv) }}
          ports:
            - {name: api, containerPort: 7420}
            - {name: metrics, containerPort: 7421}
            - {name: raft, containerPort: 7422}
            - {name: ready, containerPort: 7423}
          readinessProbe: {httpGet: {port: ready}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 5}
          volumeMounts:
            - {name: data, mountPath: /var/lib/skerry}
            - {name: config, mountPath: /etc/skerry, readOnly: true}
            {{- include "skerry.items" (list 12 $values.extraVolumeMounts) }}
      volumes:
        - {name: config, configMap: {name: {{ $name }}}}
        {{- include "skerry.items" (list 8 $values.extraVolumes) }}
  {{- include "skerry.claim" $part | nindent 2 }}
{{- if gt (int $values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "skerry.metadata" $part }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "skerry.selector" $part | nindent 6 }}
{{- end }}
