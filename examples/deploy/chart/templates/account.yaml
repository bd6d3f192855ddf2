{{- $name := include "raftkv.name" . -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{- if ne (toString $account.create) "false" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "raftkv.account" . }}
  namespace: {{ quote $.Release.Namespace }}
  {{- with $account.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
---
{{ else if or (not $account.name) $account.annotations }}
{{- fail "serviceAccount.create=false needs serviceAccount.name, and takes no serviceAccount.annotations" }}
{{- end -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
rules: # the scripts of the pods read the number of replicas, and what is being deleted
  - {apiGroups: [apps], resources: [statefulsets, statefulsets/scale], resourceNames: [{{ $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [namespaces], verbs: [get]} # a Role covers only its own
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [{{ range until 15 }}{{ if . }}, {{ end }}{{ $name }}-{{ . }}{{ end }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ include "raftkv.account" . }}}]
