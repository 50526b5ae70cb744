{{- $part := dict "root" . "component" "test" "values" (pick .Values.coordinators "nodeSelector" "tolerations") }}
{{- $secret := print (include "skerry.name" .) "-admin" -}}
apiVersion: v1
kind: Pod
{{ include "skerry.metadata" $part }}
  annotations: {helm.sh/hook: test}
spec:
  {{- include "skerry.podSettings" $part | nindent 2 }}
  restartPolicy: Never
  automountServiceAccountToken: false
  {{ include "skerry.user" $part }}
  containers:
    - name: check
      {{- include "skerry.image" $part | nindent 6 }}
      command: {{ concat (list "skerry" "check") (toStrings .Values.test.args) | toJson }}
      resources: {{ toJson .Values.test.resources }}
      {{ include "skerry.restricted" $part }}
      env:
        - {name: SKERRY_ENDPOINT, value: {{ include "skerry.endpoint" . | quote }}}
        - {name: SKERRY_CA_FILE, value: /run/skerry/admin/ca.crt}
        - {name: SKERRY_TOKEN, valueFrom: {secretKeyRef: {name: {{ $secret }}, key: token}}}
      volumeMounts:
        - {name: admin, mountPath: /run/skerry/admin, readOnly: true}
  volumes:
    - {name: admin, secret: {{ include "skerry.secret" $secret }}}
