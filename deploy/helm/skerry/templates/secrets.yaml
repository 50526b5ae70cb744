{{- /* The Secrets have no data here. The leading coordinator's pod fills them, and keeps their tokens valid. */}}
{{- $secrets := list "coordinator-join" "runner-join" "admin" "metrics" }}
{{- range $secrets }}
apiVersion: v1
kind: Secret
{{ include "skerry.metadata" (dict "root" $ "component" .) }}
type: Opaque
---
{{- end }}
{{ include "skerry.role" (dict "root" . "component" "coordinator") }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, update]
    resourceNames:
      {{- range $secrets }}
      - {{ include "skerry.name" $ }}-{{ . }}
      {{- end }}
