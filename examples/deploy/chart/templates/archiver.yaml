{{- $name := include "raftkv.name" . -}}
{{- $archive := .Values.archive -}}
{{- if or $archive.bucket $archive.claim }}
{{- if and $archive.bucket $archive.claim }}
{{- fail "set either archive.bucket or archive.claim" }}
{{- end }}
{{- if and $archive.bucket (not (hasPrefix "s3://" $archive.bucket)) }}
{{- fail "archive.bucket must have the form s3://BUCKET/PREFIX" }}
{{- end }}
{{- if not (or $archive.keySecret (has "--no-encryption" $archive.extraArgs)) }}
{{- fail "an archive needs archive.keySecret, or --no-encryption in archive.extraArgs" }}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-archiver
  namespace: {{ quote $.Release.Namespace }}
spec:
  replicas: 1
  strategy: {type: Recreate} # a volume may allow only one pod, and the members keep the log meanwhile
  selector:
    matchLabels: {app: {{ $name }}-archiver}
  template:
    metadata:
      labels: {app: {{ $name }}-archiver} # the Services, the budget and the monitor must select only nodes
    spec:
      automountServiceAccountToken: false
      {{- include "raftkv.pod" . | nindent 6 }}
      containers:
        - name: archiver
          {{- include "raftkv.container" (list . $archive.resources) | nindent 10 }}
          command: [raftkv-ctl, archive, run]
          args: {{ toStrings $archive.extraArgs | toJson }}
          env: # also for the other subcommands, through kubectl exec
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: RAFTKV_ENDPOINTS
              value: {{ include "raftkv.endpoints" . }}
            - {name: TMPDIR, value: /var/lib/raftkv}
            - {name: RAFTKV_ARCHIVE, value: {{ $archive.bucket | default (print "/var/lib/raftkv-archive/" $name) | quote }}}
            {{- if $archive.bucket }}
            - {name: AWS_SHARED_CREDENTIALS_FILE, value: /run/raftkv-bucket/credentials}
            {{- end }}
            {{- if $archive.keySecret }}
            - {name: RAFTKV_ARCHIVE_KEY, value: /run/raftkv-key/archive.key}
            {{- end }}
            {{- if $archive.tokenSecret }}
            - {name: RAFTKV_TOKEN_FILE, value: /run/raftkv-token/token}
            {{- end }}
            {{- if .Values.tlsSecret }}
            - {name: RAFTKV_TLS_CA, value: /run/raftkv-tls/ca.crt}
            {{- end }}
            {{- range $variable, $value := $archive.env }}
            - {name: {{ quote $variable }}, value: {{ quote $value }}}
            {{- end }}
          {{- /* Each is a volume, a Secret and its key. Of the members' Secret, the archiver gets only the authority. */}}
          {{- $files := list (list "key" $archive.keySecret "archive.key") (list "token" $archive.tokenSecret "token")
                             (list "tls" .Values.tlsSecret "ca.crt") }}
          volumeMounts:
            - {name: temporary, mountPath: /var/lib/raftkv}
            {{- if $archive.bucket }}
            - {name: bucket, mountPath: /run/raftkv-bucket, readOnly: true}
            {{- else }}
            - {name: archive, mountPath: /var/lib/raftkv-archive}
            {{- end }}
            {{- range $files }}
            {{- if index . 1 }}
            - {name: {{ first . }}, mountPath: /run/raftkv-{{ first . }}, readOnly: true}
            {{- end }}
            {{- end }}
      volumes:
        - {name: temporary, emptyDir: {}}
        {{- if $archive.bucket }}
        - name: bucket
          secret:
            secretName: {{ required "archive.bucket needs archive.bucketSecret" $archive.bucketSecret | quote }}
            defaultMode: 288 # 0440
        {{- else }}
        - name: archive
          persistentVolumeClaim: {claimName: {{ quote $archive.claim }}}
        {{- end }}
        {{- range $files }}
        {{- if index . 1 }}
        - name: {{ first . }}
          secret:
            secretName: {{ index . 1 | quote }}
            items: [{key: {{ last . }}, path: {{ last . }}}]
            defaultMode: 288 # 0440
        {{- end }}
        {{- end }}
{{- end }}
