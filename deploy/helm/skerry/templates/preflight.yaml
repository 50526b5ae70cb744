{{- /* An upgrade stops here, before it ends any pod, if the new image is missing or refuses a configuration. It also says what the upgrade will wait for. */}}
{{- $secret := print (include "skerry.name" .) "-admin" }}
{{- $part := dict "root" . "component" "preflight" "values" (pick .Values.coordinators "nodeSelector" "tolerations") -}}
apiVersion: v1
kind: Pod
{{ include "skerry.metadata" $part }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed,hook-succeeded
spec:
  {{- include "skerry.podSettings" $part | nindent 2 }}
  restartPolicy: Never
  activeDeadlineSeconds: 600
  automountServiceAccountToken: false
  {{ include "skerry.user" $part }}
  volumes:
    - {name: admin, secret: {secretName: {{ $secret }}, optional: true, defaultMode: 256}}
  containers:
    - name: preflight
      {{- include "skerry.image" $part | nindent 6 }}
      resources: {{ toJson .Values.test.resources }}
      {{ include "skerry.restricted" $part }}
      workingDir: /tmp
      env:
        - {name: SKERRY_ENDPOINT, value: {{ include "skerry.endpoint" . | quote }}}
        - {name: SKERRY_CA_FILE, value: /run/skerry/admin/ca.crt}
        - {name: SKERRY_TOKEN, valueFrom: {secretKeyRef: {name: {{ $secret }}, key: token, optional: true}}}
      volumeMounts:
        - {name: admin, mountPath: /run/skerry/admin, readOnly: true}
      command:
        - bash
        - -ec
        - |
          while [ $# -gt 0 ]; do
            printf '%s\n' "$2" | install -D -m 600 /dev/stdin "$1"
            case $1 in
            */coordinator.yaml) SKERRY_COORDINATOR_CLUSTER_ADVERTISE=pod:7422 coordinator --advertise https://pod:7420 --print-config --config "$1" ;;
            */runnerd.yaml) SKERRY_RUNNERD_PEER_ADVERTISE=pod:7430 runnerd --print-config --config "$1" ;;
            */pools.yaml) skerry-kube provision --check --config "$1" ;;
            *) runnerd --print-config --config "$1" ;;
            esac >/dev/null
            shift 2
          done
          {{- if eq .Values.runners.updateStrategy "RollingUpdate" }}
          skerry-kube hook pre-upgrade || true # an upgrade may be what repairs the cluster
          {{- end }}
        - preflight
      {{- /* The name and text of each file in the release's ConfigMaps. */}}
      args:
        {{- range list "coordinators" "runners" "provisioner" }}
        {{- range include (printf "%s/%s.yaml" $.Template.BasePath .) $ | splitList "\n---\n" }}
        {{- $object := fromYaml . }}
        {{- range $file, $text := $object.data }}
        - {{ $object.metadata.name }}/{{ $file }}
        - {{ replace "$" "$$" $text | toJson }}
        {{- end }}
        {{- end }}
        {{- end }}
