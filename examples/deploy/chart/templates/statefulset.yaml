{{- $name := include "raftkv.name" . -}}
{{- $replicas := int .Values.replicas -}}
{{- if or (lt $replicas 3) (gt $replicas 15) }}
{{- fail "replicas must be from 3 to 15" }}
{{- end }}
{{- $scheme := .Values.tlsSecret | empty | ternary "HTTP" "HTTPS" }}
{{- $founders := list }}
{{- range until 3 }}
{{- $pod := printf "%s-%d" $name . }}
{{- $founders = append $founders (print $pod "=" (include "raftkv.url" (list $ $pod))) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ $name }}-members
  podManagementPolicy: Parallel # no pod is ready before a majority runs, so none may wait for another
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Retain}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {app: {{ $name }}}
    spec:
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: 3600 # only a pod whose member cannot be removed takes this long
      {{- include "raftkv.pod" . | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.topologyKey }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: {{ $name }}}
      initContainers:
        # The volume of a removed member survives if the StatefulSet grows again at once. That member cannot return.
        - name: discard-removed
          {{- include "raftkv.container" (list . .Values.resources) | nindent 10 }}
          command: [sh, -ec, "if [ -e removed ]; then rm -rf ./*.raftkv; rm removed; fi"]
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftkv}
      containers:
        - name: raftkv
          {{- include "raftkv.container" (list . .Values.resources) | nindent 10 }}
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: RAFTKV_ENDPOINTS # for raftkv-ctl
              value: {{ include "raftkv.endpoints" . }}
            {{- if .Values.tlsSecret }}
            - {name: RAFTKV_TLS_CERT, value: /run/raftkv-tls/tls.crt}
            - {name: RAFTKV_TLS_KEY, value: /run/raftkv-tls/tls.key}
            - {name: RAFTKV_TLS_CA, value: /run/raftkv-tls/ca.crt}
            {{- end }}
          args:
            - --node-id=$(POD)
            - --advertise={{ include "raftkv.url" (list . "$(POD)") }}
            {{- if .Values.bootstrap }}
            - --cluster={{ join ",\n              " $founders }}
            {{- else }}
            - --join=$(RAFTKV_ENDPOINTS)
            {{- end }}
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
                  - sh
                  - -c
                  - |
                    {{- .Files.Get "pre-stop.sh" | trim | nindent 20 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftkv}
      {{- with .Values.tlsSecret }}
            - {name: tls, mountPath: /run/raftkv-tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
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
