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

{{/* Is empty unless the argument is a switch that is on. Tools that pass all values as strings write "false" for off. */}}
{{- define "raftkv.on" -}}
{{ if has (toString .) (list "true" "1") }}on{{ end }}
{{- end }}

{{/* A string or a whole number, quoted. A number from a file of values would otherwise get an exponent. */}}
{{- define "raftkv.text" -}}
{{ kindIs "float64" . | ternary (int64 .) . | quote }}
{{- end }}

{{/* `helm upgrade --reuse-values` supplies no defaults, so the values that 0.4.0 lacked may be missing everywhere. */}}
{{- define "raftkv.account" -}}
{{ (.Values.serviceAccount | default dict).name | default (include "raftkv.name" .) }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "raftkv.pod" -}}
serviceAccountName: {{ include "raftkv.account" . }}
{{- range list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if get $.Values . }}
{{ . }}: {{ get $.Values . | toJson }}
{{- end }}
{{- end }}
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
