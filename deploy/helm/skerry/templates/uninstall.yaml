{{- /* Pilots hand their data over before Helm deletes the Services and pods that they need for it. */}}
{{- if .Values.pools }}
{{- $name := include "skerry.name" . }}
{{- $part := dict "root" . "component" "uninstall" "values" (pick .Values.coordinators "nodeSelector" "tolerations") }}
{{- include "skerry.role" $part }}
rules:
  - {apiGroups: [batch], resources: [jobs], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-provisioner], verbs: [delete]}
---
apiVersion: v1
kind: Pod
{{ include "skerry.metadata" $part }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "skerry.podSettings" $part | nindent 2 }}
  restartPolicy: Never
  serviceAccountName: {{ $name }}-uninstall
  {{ include "skerry.user" $part }}
  containers:
    - name: uninstall
      {{- include "skerry.image" $part | nindent 6 }}
      command: [skerry-kube, hook, pre-delete, {{ $name }}-provisioner]
      resources: {{ toJson .Values.test.resources }}
      {{ include "skerry.restricted" $part }}
{{- end }}
