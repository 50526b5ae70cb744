{{- with .Values.runners }}
{{- $flags := list (printf "--devices=%d" (int .devices.count)) (printf "--drain=%ds" (int .drainSeconds)) }}
{{- include "skerry.runnerSet" (dict "root" $ "component" "runner" "values" . "replicas" .replicas "flags" $flags) }}
{{- end }}
{{- if or .Values.pools .Values.storage.always }}
---
{{ include "skerry.runnerSet" (dict "root" . "component" "storage" "values" .Values.storage "replicas" 1 "flags" list) }}
{{- end }}
