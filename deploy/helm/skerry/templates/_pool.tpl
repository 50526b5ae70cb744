{{/* One pool in the provisioner's file. The provisioner adds each pilot's name, flags and token to the Job. */}}
{{- define "skerry.pool" -}}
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
