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

{{/* What the two containers of a pod have in common. */}}
{{- define "raftkv.container" -}}
image: {{ .Values.image | default (print "raftkv:" .Chart.AppVersion) | quote }}
workingDir: /var/lib/raftkv
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
