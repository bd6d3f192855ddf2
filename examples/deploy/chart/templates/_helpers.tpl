{{- define "raftkv.name" -}}
{{ contains "raftkv" .Release.Name | ternary .Release.Name (print .Release.Name "-raftkv") }}
{{- end }}

{{/* The domain of the pods. A wildcard in a certificate would not match below the Service's short name. */}}
{{- define "raftkv.domain" -}}
{{ include "raftkv.name" . }}-members.$(NAMESPACE).svc
{{- end }}

{{/* The arguments are the chart's context and the name of a pod. */}}
{{- define "raftkv.url" -}}
{{ (first .).Values.tlsSecret | empty | ternary "http" "https" }}://{{ last . }}.{{ include "raftkv.domain" (first .) }}:5001
{{- end }}

{{/* The URLs of the founders. */}}
{{- define "raftkv.endpoints" -}}
{{ range until 3 }}{{ if . }},{{ end }}{{ include "raftkv.url" (list $ (printf "%s-%d" (include "raftkv.name" $) .)) }}{{ end }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "raftkv.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  fsGroup: 5001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/* What all containers have in common. The arguments are the chart's context and the resources. */}}
{{- define "raftkv.container" -}}
image: {{ (first .).Values.image | default (print "raftkv:" (first .).Chart.AppVersion) | quote }}
workingDir: /var/lib/raftkv
resources: {{- toYaml (last .) | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
