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
  {{- /* How many coordinators are wanted, and whether a volume without a pod may have the cluster. */}}
  {{- $set := print (include "skerry.name" .) "-coordinator" }}
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get]
    resourceNames: [{{ $set }}]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get]
    resourceNames: [data-{{ $set }}-1, data-{{ $set }}-2]
