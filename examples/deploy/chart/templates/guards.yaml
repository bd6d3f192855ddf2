{{- $name := include "raftkv.name" . -}}
{{- if not (has .Values.scaleGuard (list "namespace" "cluster" "none")) }}
{{- fail "scaleGuard must be namespace, cluster or none" }}
{{- end -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
{{- if ne .Values.scaleGuard "none" }}
{{- $local := eq .Values.scaleGuard "namespace" }}
{{- $policy := $local | ternary (print $name "." .Release.Namespace) $name }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
spec:
  matchConstraints:
    {{- if $local }}
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    {{- end }}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ $name }}]
  validations:
    - expression: has(object.spec.replicas) && object.spec.replicas >= 3
      message: RaftKV needs at least three replicas, because a smaller number would stop voters without removing them
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
{{- end }}
