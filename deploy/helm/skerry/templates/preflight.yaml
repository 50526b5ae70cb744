{{- /* An upgrade stops here, before it ends any pod, if the new image is missing or refuses a configuration. */}}
{{- $part := dict "root" . "component" "preflight" "values" (pick .Values.coordinators "nodeSelector" "tolerations") -}}
apiVersion: v1
kind: Pod
{{ include "skerry.metadata" $part }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "skerry.podSettings" $part | nindent 2 }}
  restartPolicy: Never
  activeDeadlineSeconds: 600
  automountServiceAccountToken: false
  {{ include "skerry.user" $part }}
  containers:
    - name: preflight
      {{- include "skerry.image" $part | nindent 6 }}
      resources: {{ toJson .Values.test.resources }}
      {{ include "skerry.restricted" $part }}
      workingDir: /tmp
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
