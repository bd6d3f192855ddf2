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
rules: # the scripts of the pods read the number of replicas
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
  persistentVolumeClaimRetentionPolicy: {whenScaled: Retain, whenDeleted: Retain}
  selector:
    matchLabels: {app: raftkv}
  template:
    metadata:
      labels: {app: raftkv}
    spec:
      terminationGracePeriodSeconds: 3600 # only a pod whose member cannot be removed takes this long
      serviceAccountName: raftkv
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
        - name: set-aside
          image: "raftkv:0.6.0"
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
          command:
            - sh
            - -c
            - |
              # A removed member cannot return, so its pod starts empty when the StatefulSet grows again. The former data is kept,
              # because the other members may have lost theirs since.
              set -eu
              [ -e removed ] || exit 0
              kept=removed.$(date -u +%Y%m%dT%H%M%SZ)
              for data in *.raftkv; do
                  [ -e "$data" ] || continue
                  mkdir -p "$kept"
                  mv "$data" "$kept"
                  echo "$data belongs to a removed member, and is now in $PWD/$kept. Delete it when the cluster is healthy."
              done
              sync .
              rm removed
              sync .
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftkv}
      containers:
        - name: raftkv
          image: "raftkv:0.6.0"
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
            - name: URL
              value: http://$(POD).raftkv-members.$(NAMESPACE).svc:5001
            - name: RAFTKV_ENDPOINTS # for raftkv-ctl
              value: http://raftkv-0.raftkv-members.$(NAMESPACE).svc:5001,http://raftkv-1.raftkv-members.$(NAMESPACE).svc:5001,http://raftkv-2.raftkv-members.$(NAMESPACE).svc:5001
          args:
            - --cluster=raftkv-0=http://raftkv-0.raftkv-members.$(NAMESPACE).svc:5001,
              raftkv-1=http://raftkv-1.raftkv-members.$(NAMESPACE).svc:5001,
              raftkv-2=http://raftkv-2.raftkv-members.$(NAMESPACE).svc:5001
            - --node-id=$(POD)
            - --advertise=$(URL)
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
                    # The chart puts these functions before pre-stop.sh and restore.sh. URL is that of this pod's node.
                    account=/var/run/secrets/kubernetes.io/serviceaccount
                    host=$KUBERNETES_SERVICE_HOST
                    case $host in *:*) host=[$host] ;; esac
                    scale=https://$host:$KUBERNETES_SERVICE_PORT/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/${POD%-*}/scale
                    # Prints the StatefulSet's number of replicas, or else "status" and the HTTP status.
                    read_replicas() {
                        echo "Authorization: Bearer $(cat $account/token)" |
                            curl -sg --noproxy '*' --max-time 10 --cacert $account/ca.crt -H @- -w '%{http_code}' "$scale" | tr -d ' \n' |
                            sed 's/.*"spec":{"replicas":\([0-9]*\).*}200$/\1/; t; s/.*"spec":{}.*}200$/0/; t; s/.*\(...\)$/status \1/'
                    }
                    ask_node() { # CURL_ARGUMENT...
                        [ -z "${RAFTKV_TLS_CA:-}" ] || set -- --cacert "$RAFTKV_TLS_CA" --cert "$RAFTKV_TLS_CERT" --key "$RAFTKV_TLS_KEY" "$@"
                        curl -s --noproxy '*' --max-time 5 "$@"
                    }
                    # Removes this pod's member if the StatefulSet has shrunk. The node keeps voting until this script ends, so the script
                    # never gives up on a removal: the pods of a large shrink may be a majority, and must leave one after the other.
                    set -u
                    ordinal=${POD##*-}
                    # Kubernetes discards the output of a hook, so this writes to the node's log.
                    say() { echo "preStop: $*" >>/proc/1/fd/2; }
                    # Returns whether this pod's node is outside all clusters. Only that node can tell, because the founders may belong to
                    # another cluster than it does. It calls itself removed only once its cluster has committed the removal.
                    has_left() {
                        case $(ask_node "$URL/node") in
                        *'"state":"removed"'*) touch removed ;; # for set-aside.sh
                        *'"state":"forming"'*) ;;
                        *) return 1 ;;
                        esac
                    }
                    # The first three pods are the founders, through which all others join.
                    [ "$ordinal" -ge 3 ] || exit 0
                    has_left # an operator may have removed the member
                    while :; do
                        replicas=$(read_replicas)
                        case $replicas in
                        0 | 1 | 2 | 'status 404') exit 0 ;; # founders stop too, so the cluster is being stopped with all its members
                        [0-9]*)
                            [ "$ordinal" -ge "$replicas" ] || { has_left; exit 0; }
                            # A name is listed twice during a replacement, so the work is not done before the answer is "not found".
                            answer=$(raftkv-ctl --endpoints "$URL,$RAFTKV_ENDPOINTS" member remove --yes --wait 30s "$POD" 2>&1)
                            case $? in
                            0) say "$POD has been removed" ;;
                            1)
                                has_left && exit 0
                                say "$POD is not listed, but its node has not learned of a removal"
                                ;;
                            *) say "$POD is not removed yet: $answer" ;;
                            esac
                            ;;
                        'status 401' | 'status 403')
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
      message: RaftKV needs at least three replicas, because a smaller number would stop voters without removing them
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: raftkv
spec:
  policyName: raftkv
  validationActions: [Deny]
