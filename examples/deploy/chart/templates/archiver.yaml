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
{{- end }}
{{- if and $archive.bucket (not (or $archive.bucketSecret $archive.serviceAccountName $archive.extraVolumeMounts)) }}
{{- fail "archive.bucket needs archive.bucketSecret, archive.serviceAccountName, or credentials in archive.extraVolumeMounts" }}
{{- end }}
{{- $credentials := or $archive.tokenSecret (regexMatch "RAFTKV_(TOKEN|USER|TLS_CERT)|--(token|user|tls-cert)" (toJson $archive)) }}
{{- if and .Values.tlsSecret (not $credentials) (not (include "raftkv.on" .Values.insecure)) }}
{{- fail "an archive needs archive.tokenSecret, because the pods serve no client without credentials unless insecure=true" }}
{{- end }}
{{- $secret := and $archive.bucket $archive.bucketSecret }}
{{- $pod := . }}
{{- with $archive.serviceAccountName }}
{{- $pod = dict "Release" $.Release "Chart" $.Chart "Values" (set (deepCopy $.Values) "serviceAccount" (dict "name" .)) }}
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
      {{- include "raftkv.pod" $pod | nindent 6 }}
      {{- with $archive.initContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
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
            {{- if $secret }}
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
            {{- if $secret }}
            - {name: bucket, mountPath: /run/raftkv-bucket, readOnly: true}
            {{- else if $archive.claim }}
            - {name: archive, mountPath: /var/lib/raftkv-archive}
            {{- end }}
            {{- range $files }}
            {{- if index . 1 }}
            - {name: {{ first . }}, mountPath: /run/raftkv-{{ first . }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- range $archive.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: temporary, emptyDir: {}}
        {{- range $archive.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        {{- if $secret }}
        - name: bucket
          secret:
            secretName: {{ quote $secret }}
            defaultMode: 288 # 0440
        {{- else if $archive.claim }}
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
