{{- /* These follow deploy/prometheus/prometheus.yml. A PodMonitor would miss the last counts of each pilot.
One URL is enough here, because the Service leads to any coordinator that is ready. */}}
{{- if .Values.monitor.enabled }}
{{- $secret := print (include "skerry.name" .) "-metrics" }}
{{- $access := dict "authorization" (dict "credentials" (dict "name" $secret "key" "token"))
    "tlsConfig" (dict "ca" (dict "secret" (dict "name" $secret "key" "ca.crt"))) | toYaml }}
{{- range list "coordinator" "runner" }}
---
apiVersion: monitoring.coreos.com/v1alpha1
kind: ScrapeConfig
{{ include "skerry.metadata" (dict "root" $ "component" .) }}
    {{- with $.Values.monitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  scrapeInterval: {{ $.Values.monitor.interval }}
  scheme: HTTPS
  {{- $access | nindent 2 }}
  httpSDConfigs:
    - url: {{ include "skerry.endpoint" $ }}/metrics/discovery/{{ . }}s
      refreshInterval: {{ $.Values.monitor.interval }}
      {{- $access | nindent 6 }}
  relabelings:
    - {targetLabel: job, replacement: skerry-{{ . }}}
    - {targetLabel: cluster, replacement: "{{ $.Release.Namespace }}/{{ $.Release.Name }}"}
    - {sourceLabels: [__meta_skerry_relayed], regex: "true", targetLabel: __address__, replacement: "{{ include "skerry.host" $ }}:7420"}
{{- end }}
{{- end }}
