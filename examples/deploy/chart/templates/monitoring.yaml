{{- $name := include "raftkv.name" . -}}
{{- $job := printf "raftkv/%s/%s" .Release.Namespace $name -}}
{{- $scrapes := include "raftkv.on" .Values.monitoring.podMonitor -}}
{{- $alerts := include "raftkv.on" .Values.monitoring.alerts -}}
{{- if $scrapes }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  podMetricsEndpoints:
    - port: http
      interval: 15s
      relabelings: # the alerts expect a job for each cluster, and an instance that outlives its address
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- with .Values.tlsSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}-0.{{ $name }}-members.{{ $.Release.Namespace }}.svc # all pods have the same certificate
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      {{- with .Values.monitoring.tokenSecret }}
      authorization:
        credentials: {name: {{ quote . }}, key: token}
      {{- end }}
{{- end }}
{{- if or $scrapes $alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  {{- if $alerts }}
  {{- .Files.Get "files/alerts.yml" | required "the chart lacks files/alerts.yml" | trim | nindent 2 }}
  {{- else }}
  groups:
  {{- end }}
  {{- if $scrapes }}
    - name: {{ $job }}
      rules: # a pod without an address is no target, so only a rule that names the job can miss all of them
        - alert: RaftKVNoPods
          expr: absent(up{job="{{ $job }}"})
          for: 2m
          labels: {severity: critical, namespace: {{ quote .Release.Namespace }}}
          annotations:
            summary: "Prometheus finds no pod of {{ $job }}. Run kubectl -n {{ .Release.Namespace }} describe pods -l app={{ $name }}."
  {{- end }}
{{- end }}
