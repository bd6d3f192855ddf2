{{- $name := include "raftkv.name" . -}}
{{- $replicas := int .Values.replicas -}}
{{- if or (lt $replicas 3) (gt $replicas 15) }}
{{- fail "replicas must be from 3 to 15" }}
{{- end }}
{{- if not (or .Values.tlsSecret (include "raftkv.on" .Values.insecure)) }}
{{- fail (print "set tlsSecret to the name of a Secret with the pods' certificate; see KUBERNETES in raftkv-service(7). "
                "Or set insecure=true, with which whoever reaches a pod can read and change all data. "
                "An existing release without TLS needs insecure=true for its upgrade.") }}
{{- end }}
{{- $scheme := .Values.tlsSecret | empty | ternary "HTTP" "HTTPS" }}
{{- $restores := include "raftkv.restore.wanted" . }}
{{- $founders := list }}
{{- range until 3 }}
{{- $pod := printf "%s-%d" $name . }}
{{- $founders = append $founders (print $pod "=" (include "raftkv.url" (list $ $pod))) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ $name }}-members
  podManagementPolicy: Parallel # no pod is ready before a majority runs, so none may wait for another
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenScaled: Retain, whenDeleted: Retain}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {app: {{ $name }}}
    spec:
      terminationGracePeriodSeconds: 2592000 # 30 days, which only a pod that the majority needs can take
      {{- include "raftkv.pod" . | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.topologyKey }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: {{ $name }}}
      initContainers:
        - name: set-aside
          {{- include "raftkv.container" (list . .Values.resources) | nindent 10 }}
          command:
            {{- include "raftkv.script" (list . "set-aside.sh") | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftkv}
        {{- if $restores }}
        {{- include "raftkv.restore.container" . | nindent 8 }}
        {{- end }}
      containers:
        - name: raftkv
          {{- include "raftkv.container" (list . .Values.resources) | nindent 10 }}
          env:
            {{- include "raftkv.node.env" . | nindent 12 }}
          args:
            {{- if and (include "raftkv.on" .Values.bootstrap) (not $restores) }}
            - --cluster={{ join ",\n              " $founders }}
            {{- else }}
            - --join=$(RAFTKV_ENDPOINTS)
            {{- end }}
            {{- include "raftkv.node.args" . | nindent 12 }}
          ports: [{name: http, containerPort: 5001}]
          startupProbe: # allow an hour, because startup may have to read all data
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 1800
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                  {{- include "raftkv.script" (list . "common.sh" "pre-stop.sh") | nindent 18 }}
          volumeMounts:
            {{- include "raftkv.node.mounts" . | nindent 12 }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if or .Values.tlsSecret $restores .Values.extraVolumes }}
      volumes:
        {{- with .Values.tlsSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
        {{- end }}
        {{- if $restores }}
        {{- include "raftkv.restore.volumes" . | trim | nindent 8 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
