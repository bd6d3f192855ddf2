# An example cluster of three members; see raftkv-service(7). Clients in the namespace use http://raftkv:5001.
# manifest.sh generates this file from the Helm chart in examples/deploy/chart.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftkv
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: raftkv}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raftkv
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raftkv
rules: # the preStop script reads the number of replicas
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [raftkv], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: raftkv
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: raftkv}
subjects: [{kind: ServiceAccount, name: raftkv}]
---
apiVersion: v1
kind: Service
metadata:
  name: raftkv
spec:
  selector: {app: raftkv}
  ports: [{name: http, port: 5001}]
---
apiVersion: v1
kind: Service
metadata:
  name: raftkv-members
spec:
  clusterIP: None
  publishNotReadyAddresses: true # members must reach each other before they are ready, and while they leave
  selector: {app: raftkv}
  ports: [{name: http, port: 5001}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftkv
spec:
  replicas: 3
  serviceName: raftkv-members
  podManagementPolicy: Parallel # no pod is ready before a majority runs, so none may wait for another
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Retain}
  selector:
    matchLabels: {app: raftkv}
  template:
    metadata:
      labels: {app: raftkv}
    spec:
      serviceAccountName: raftkv
      terminationGracePeriodSeconds: 3600 # only a pod whose member cannot be removed takes this long
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 5001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: raftkv}
      initContainers:
        # The volume of a removed member survives if the StatefulSet grows again at once. That member cannot return.
        - name: discard-removed
          image: "raftkv:0.5.0"
          workingDir: /var/lib/raftkv
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          command: [sh, -ec, "if [ -e removed ]; then rm -rf ./*.raftkv; rm removed; fi"]
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftkv}
      containers:
        - name: raftkv
          image: "raftkv:0.5.0"
          workingDir: /var/lib/raftkv
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: RAFTKV_ENDPOINTS # for raftkv-ctl
              value: http://raftkv-0.raftkv-members.$(NAMESPACE).svc:5001,http://raftkv-1.raftkv-members.$(NAMESPACE).svc:5001,http://raftkv-2.raftkv-members.$(NAMESPACE).svc:5001
          args:
            - --node-id=$(POD)
            - --advertise=http://$(POD).raftkv-members.$(NAMESPACE).svc:5001
            - --cluster=raftkv-0=http://raftkv-0.raftkv-members.$(NAMESPACE).svc:5001,
              raftkv-1=http://raftkv-1.raftkv-members.$(NAMESPACE).svc:5001,
              raftkv-2=http://raftkv-2.raftkv-members.$(NAMESPACE).svc:5001
            - --heal=all
            - --allowed-hosts=raftkv, raftkv.$(NAMESPACE), raftkv.$(NAMESPACE).svc,
              raftkv.$(NAMESPACE).svc.cluster.local
          ports: [{name: http, containerPort: 5001}]
          startupProbe: # allow an hour, because startup may have to read all data
            httpGet: {path: /livez, port: http, scheme: HTTP}
            periodSeconds: 2
            failureThreshold: 1800
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTP}
            timeoutSeconds: 5
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTP}
            periodSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    #!/bin/sh
                    # Removes this pod's member if the StatefulSet has shrunk. The node keeps voting until this script ends, so the script
                    # never gives up on a removal: the pods of a large shrink may be a majority, and must leave one after the other.
                    set -u
                    ordinal=${POD##*-}
                    account=/var/run/secrets/kubernetes.io/serviceaccount
                    host=$KUBERNETES_SERVICE_HOST
                    case $host in *:*) host=[$host] ;; esac
                    scale=https://$host:$KUBERNETES_SERVICE_PORT/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/${POD%-*}/scale
                    # Kubernetes discards the output of a hook, so this writes to the node's log.
                    say() { echo "preStop: $*" >>/proc/1/fd/2; }
                    # Prints the object without white space, followed by the HTTP status.
                    read_scale() {
                        echo "Authorization: Bearer $(cat $account/token)" |
                            curl -sg --noproxy '*' --max-time 10 --cacert $account/ca.crt -H @- -w '%{http_code}' "$scale" | tr -d ' \n'
                    }
                    # The first three pods are the founders, through which all others join.
                    [ "$ordinal" -ge 3 ] || exit 0
                    while :; do
                        reply=$(read_scale)
                        case $reply in
                        *'}200')
                            replicas=$(echo "$reply" | sed -n 's/.*"spec":{"replicas":\([0-9]*\).*/\1/p')
                            [ "$ordinal" -ge "${replicas:-0}" ] || exit 0
                            # A name is listed twice during a replacement, so only "not found" shows that the work is done.
                            answer=$(raftkv-ctl member remove --yes --wait 30s "$POD" 2>&1)
                            case $? in
                            0) say "$POD has been removed" && touch removed ;;
                            1) touch removed && exit 0 ;;
                            *) say "$POD is not removed yet: $answer" ;;
                            esac
                            ;;
                        *404) exit 0 ;;
                        *401 | *403)
                            # Uninstalling takes this right away too, but it also stops the founders.
                            say "this pod may not read $scale"
                            raftkv-ctl member list >/dev/null || exit 1
                            ;;
                        *) say "cannot read $scale" ;;
                        esac
                        sleep 1
                    done
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftkv}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: raftkv
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [raftkv]
  validations:
    - expression: has(object.spec.replicas) && object.spec.replicas >= 3
      message: RaftKV needs at least three replicas, because a smaller number would delete the volumes of voters
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: raftkv
spec:
  policyName: raftkv
  validationActions: [Deny]
