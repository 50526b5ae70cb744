{{/* What a pod with chips needs from its node, as JSON with volumes and mounts. It takes the pod's values.
Ascend's container runtime mounts only the driver's libraries and npu-smi (its base.list), so hccn_tool, version.info
and hccn.conf would be missing. Without a type, the runtime would create a directory in place of a missing file. */}}
{{- define "skerry.ascendFiles" -}}
{{- $devices := .devices | default dict }}
{{- $volumes := list }}
{{- $mounts := list }}
{{- $wanted := and $devices.count .privileged (ne (toString $devices.mountDriver) "false") }}
{{- if and $wanted (regexMatch "^huawei\\.com/(Ascend910|npu)$" $devices.resource) }}
{{- $taken := list }}
{{- range $devices.hostPaths }}{{ $taken = append $taken (clean .) }}{{ end }}
{{- range .extraVolumeMounts }}{{ $taken = append $taken (clean .mountPath) }}{{ end }}
{{- $driver := dict "name" "ascend-driver" "hostPath" (dict "path" "/usr/local/Ascend/driver" "type" "DirectoryOrCreate") }}
{{- $addresses := dict "name" "ascend-hccn" "hostPath" (dict "path" "/etc/hccn.conf" "type" "FileOrCreate") }}
{{- range list $driver $addresses }}
{{- if not (or (has .hostPath.path $taken) (has (dir .hostPath.path) $taken)) }}
{{- $volumes = append $volumes . }}
{{- $mounts = append $mounts (dict "name" .name "mountPath" .hostPath.path "readOnly" true) }}
{{- end }}
{{- end }}
{{- end }}
{{- dict "volumes" $volumes "mounts" $mounts | toJson }}
{{- end }}

{{/* The default scheduler for a pod's values. Only Volcano writes the annotation that fromAnnotation reads. */}}
{{- define "skerry.scheduler" -}}
{{- $devices := .devices | default dict }}
{{- if and $devices.count $devices.fromAnnotation (not (hasKey (.podAnnotations | default dict) $devices.resource)) }}volcano{{ end }}
{{- end }}
