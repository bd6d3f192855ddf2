{{- $name := include "raftkv.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
spec:
  selector: {app: {{ $name }}}
  ports: [{name: http, port: 5001}]
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  namespace: {{ quote $.Release.Namespace }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # members must reach each other before they are ready, and while they leave
  selector: {app: {{ $name }}}
  ports: [{name: http, port: 5001}]
