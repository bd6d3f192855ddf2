{{/* What the node's container shares with the one that restores. */}}

{{- define "raftkv.node.env" -}}
- name: POD
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
- name: NAMESPACE
  valueFrom:
    fieldRef: {fieldPath: metadata.namespace}
- name: URL
  value: {{ include "raftkv.url" (list . "$(POD)") }}
- name: RAFTKV_ENDPOINTS # for raftkv-ctl
  value: {{ include "raftkv.endpoints" . }}
{{- if .Values.tlsSecret }}
- {name: RAFTKV_TLS_CERT, value: /run/raftkv-tls/tls.crt}
- {name: RAFTKV_TLS_KEY, value: /run/raftkv-tls/tls.key}
- {name: RAFTKV_TLS_CA, value: /run/raftkv-tls/ca.crt}
{{- end }}
{{- /* An image of 0.5.0 ignores the variable, but would refuse the option. */}}
{{- if include "raftkv.on" .Values.insecure }}
- {name: RAFTKV_INSECURE, value: "true"}
{{- end }}
{{- end }}

{{/* All options but --cluster and --join. */}}
{{- define "raftkv.node.args" -}}
{{- $name := include "raftkv.name" . -}}
- --node-id=$(POD)
- --advertise=$(URL)
- --heal=all
- --allowed-hosts={{ $name }}, {{ $name }}.$(NAMESPACE), {{ $name }}.$(NAMESPACE).svc,
  {{ $name }}.$(NAMESPACE).svc.cluster.local
{{- if .Values.tlsSecret }}
- --tls-member-subjects=OU=raftkv-member
- --tls-member-names=*.{{ include "raftkv.domain" . }}
{{- end }}
{{- if or .Values.archive.bucket .Values.archive.claim }}
- --expect-archive={{ required "archive.expect must be a duration" .Values.archive.expect }}
{{- end }}
{{- range .Values.extraArgs }}
- {{ quote . }}
{{- end }}
{{- end }}

{{- define "raftkv.node.mounts" -}}
- {name: data, mountPath: /var/lib/raftkv}
{{- if .Values.tlsSecret }}
- {name: tls, mountPath: /run/raftkv-tls, readOnly: true}
{{- end }}
{{- end }}

{{/* The first words of a command. The arguments are the chart's context and the files that make up the script. */}}
{{- define "raftkv.script" -}}
- sh
- -c
- |
  {{- range rest . }}
  {{- regexReplaceAll "^# shellcheck.*\n" ((first $).Files.Get (print "files/" .)) "" | trim | nindent 2 }}
  {{- end }}
{{- end }}
