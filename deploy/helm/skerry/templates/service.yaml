{{- $part := dict "root" . "component" "coordinator" "name" (include "skerry.name" .) -}}
apiVersion: v1
kind: Service
{{ include "skerry.metadata" $part }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "skerry.selector" $part | nindent 4 }}
  ports:
    - name: api
      port: 7420
      targetPort: api
      {{- with .Values.service.nodePort }}
      nodePort: {{ int . }}
      {{- end }}
