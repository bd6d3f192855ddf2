{{/* Is empty unless the values ask for a restore, and fails if they are incomplete or would have no effect. */}}
{{- define "raftkv.restore.wanted" -}}
{{- $restore := .Values.restore | default dict }}
{{- $source := $restore.backup | default $restore.archive | default "" }}
{{- $remote := regexMatch ($restore.backup | empty | ternary "^s3://" "^https?://") $source }}
{{- if and $restore.backup $restore.archive }}
{{- fail "set either restore.backup or restore.archive" }}
{{- else if and (or $restore.at $restore.line) (not $restore.archive) }}
{{- fail "restore.at and restore.line need restore.archive" }}
{{- else if and (or $restore.claim $restore.aboveVersion) (not $source) }}
{{- fail "a restore needs restore.backup or restore.archive" }}
{{- else if and (not $remote) (contains "://" $source) }}
{{- fail "the URL of restore.backup must begin with http:// or https://, and that of restore.archive with s3://" }}
{{- else if and $source (eq $remote (not (empty $restore.claim))) }}
{{- fail "a restore needs either a URL, or a path and restore.claim" }}
{{- else if and $remote $restore.archive (not .Values.archive.bucketSecret) }}
{{- fail "a restore from a bucket needs archive.bucketSecret" }}
{{- else if and $source (contains "\"--data-dir" (toJson .Values.extraArgs)) }}
{{- fail "a restore does not work with --data-dir in extraArgs" }}
{{- else if $source }}on{{ end }}
{{- end }}

{{- define "raftkv.restore.container" -}}
{{- $restore := .Values.restore }}
{{- $folder := $restore.claim | empty | ternary "" "/var/lib/raftkv-restore/" -}}
- name: restore
  {{- include "raftkv.container" (list . .Values.resources) | nindent 2 }}
  command:
    {{- include "raftkv.script" (list . "common.sh" "restore.sh") | nindent 4 }}
    - restore
  args:
    {{- include "raftkv.node.args" . | nindent 4 }}
  env:
    {{- include "raftkv.node.env" . | nindent 4 }}
    {{- range $variable, $value := dict "AT" $restore.at "LINE" $restore.line "ABOVE_VERSION" $restore.aboveVersion }}
    {{- if $value }}
    - {name: {{ $variable }}, value: {{ include "raftkv.text" $value }}}
    {{- end }}
    {{- end }}
    {{- if $restore.backup }}
    - {name: BACKUP, value: {{ print $folder $restore.backup | quote }}}
    {{- else }}
    - {name: RAFTKV_ARCHIVE, value: {{ print $folder $restore.archive | quote }}}
    {{- if not $restore.claim }}
    - {name: AWS_SHARED_CREDENTIALS_FILE, value: /run/raftkv-bucket/credentials}
    {{- end }}
    {{- if .Values.archive.keySecret }}
    - {name: RAFTKV_ARCHIVE_KEY, value: /run/raftkv-key/archive.key}
    {{- end }}
    {{- range $variable, $value := .Values.archive.env }}
    - {name: {{ quote $variable }}, value: {{ quote $value }}}
    {{- end }}
    {{- end }}
  volumeMounts:
    {{- include "raftkv.node.mounts" . | nindent 4 }}
    {{- if $restore.claim }}
    - {name: restore, mountPath: /var/lib/raftkv-restore, readOnly: true}
    {{- else if $restore.archive }}
    - {name: bucket, mountPath: /run/raftkv-bucket, readOnly: true}
    {{- end }}
    {{- if and $restore.archive .Values.archive.keySecret }}
    - {name: key, mountPath: /run/raftkv-key, readOnly: true}
    {{- end }}
{{- end }}

{{- define "raftkv.restore.volumes" -}}
{{- $restore := .Values.restore }}
{{- if $restore.claim }}
- name: restore
  persistentVolumeClaim: {claimName: {{ quote $restore.claim }}, readOnly: true}
{{- else if $restore.archive }}
- name: bucket
  secret: {secretName: {{ quote .Values.archive.bucketSecret }}, defaultMode: 288} # 0440
{{- end }}
{{- if and $restore.archive .Values.archive.keySecret }}
- name: key
  secret:
    secretName: {{ quote .Values.archive.keySecret }}
    items: [{key: archive.key, path: archive.key}]
    defaultMode: 288 # 0440
{{- end }}
{{- end }}
