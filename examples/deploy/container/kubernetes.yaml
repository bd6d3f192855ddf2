# An example cluster of three members; see raftkv-service(7). Its pods wait for the Secret raftkv-tls, and serve
# clients at https://raftkv:5001 once authentication is enabled.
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
rules: # the scripts of the pods read the number of replicas, and what is being deleted
  - {apiGroups: [apps], resources: [statefulsets, statefulsets/scale], resourceNames: [raftkv], verbs: [get]}
  - {apiGroups: [""], resources: [namespaces], verbs: [get]} # a Role covers only its own
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [raftkv-0, raftkv-1, raftkv-2, raftkv-3, raftkv-4, raftkv-5, raftkv-6, raftkv-7, raftkv-8, raftkv-9, raftkv-10, raftkv-11, raftkv-12, raftkv-13, raftkv-14]
    verbs: [get]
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
      terminationGracePeriodSeconds: 2592000 # 30 days, which only a pod that the majority needs can take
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
              value: https://$(POD).raftkv-members.$(NAMESPACE).svc:5001
            - name: RAFTKV_ENDPOINTS # for raftkv-ctl
              value: https://raftkv-0.raftkv-members.$(NAMESPACE).svc:5001,https://raftkv-1.raftkv-members.$(NAMESPACE).svc:5001,https://raftkv-2.raftkv-members.$(NAMESPACE).svc:5001
            - {name: RAFTKV_TLS_CERT, value: /run/raftkv-tls/tls.crt}
            - {name: RAFTKV_TLS_KEY, value: /run/raftkv-tls/tls.key}
            - {name: RAFTKV_TLS_CA, value: /run/raftkv-tls/ca.crt}
          args:
            - --cluster=raftkv-0=https://raftkv-0.raftkv-members.$(NAMESPACE).svc:5001,
              raftkv-1=https://raftkv-1.raftkv-members.$(NAMESPACE).svc:5001,
              raftkv-2=https://raftkv-2.raftkv-members.$(NAMESPACE).svc:5001
            - --node-id=$(POD)
            - --advertise=$(URL)
            - --heal=all
            - --allowed-hosts=raftkv, raftkv.$(NAMESPACE), raftkv.$(NAMESPACE).svc,
              raftkv.$(NAMESPACE).svc.cluster.local
            - --tls-member-subjects=OU=raftkv-member
            - --tls-member-names=*.raftkv-members.$(NAMESPACE).svc
          ports: [{name: http, containerPort: 5001}]
          startupProbe: # allow an hour, because startup may have to read all data
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 1800
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            timeoutSeconds: 5
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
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
                    statefulset=apis/apps/v1/namespaces/$NAMESPACE/statefulsets/${POD%-*}
                    scale=$statefulset/scale
                    # Prints the object without white space, and then the HTTP status.
                    ask_kubernetes() { # PATH
                        echo "Authorization: Bearer $(cat $account/token)" |
                            curl -sg --noproxy '*' --max-time 10 --cacert $account/ca.crt -H @- -w '%{http_code}' \
                                "https://$host:$KUBERNETES_SERVICE_PORT/$1" | tr -d ' \n'
                    }
                    # Prints the StatefulSet's number of replicas, or else "status" and the HTTP status.
                    read_replicas() {
                        ask_kubernetes "$scale" |
                            sed 's/.*"spec":{"replicas":\([0-9]*\).*}200$/\1/; t; s/.*"spec":{}.*}200$/0/; t; s/.*\(...\)$/status \1/'
                    }
                    ask_node() { # CURL_ARGUMENT...
                        [ -z "${RAFTKV_TLS_CA:-}" ] || set -- --cacert "$RAFTKV_TLS_CA" --cert "$RAFTKV_TLS_CERT" --key "$RAFTKV_TLS_KEY" "$@"
                        curl -s --noproxy '*' --max-time 5 "$@"
                    }
                    # Removes this pod's member if the StatefulSet has shrunk, and otherwise waits while the majority needs it. The node
                    # keeps voting until this script ends.
                    set -u
                    ordinal=${POD##*-}
                    removal_seconds=3600 election_seconds=10 said=''
                    # Kubernetes discards the output of a hook, so this writes to the node's log.
                    say() {
                        [ "$*" = "$said" ] || echo "preStop: $*" >>/proc/1/fd/2
                        said=$*
                    }
                    is_deleted() { # PATH
                        case $(ask_kubernetes "$1") in *'"deletionTimestamp":"'* | *'}404') ;; *) return 1 ;; esac
                    }
                    # Sets `replicas`, and returns whether the cluster is being stopped with all its members.
                    all_stop() {
                        replicas=$(read_replicas)
                        case $replicas in
                        0 | 1 | 2 | 'status 404') ;;
                        # Uninstalling takes this right away, but it also deletes the Service that gives the pod its name.
                        'status 401' | 'status 403') ! ask_node -o /dev/null "$URL/livez" ;;
                        *) is_deleted "$statefulset" || is_deleted "api/v1/namespaces/$NAMESPACE" ;;
                        esac
                    }
                    # Returns whether this pod's node is outside all clusters. Only that node can tell, because the founders may belong to
                    # another cluster than it does. It calls itself removed only once its cluster has committed the removal.
                    has_left() {
                        case $(ask_node "$URL/node") in
                        *'"state":"removed"'*) touch removed ;; # for set-aside.sh
                        *'"state":"forming"'*) ;;
                        *) return 1 ;;
                        esac
                    }
                    # Sets `answer` and `status`.
                    remove_through() { # ENDPOINTS
                        answer=$(raftkv-ctl --endpoints "$1" member remove --yes --wait 30s "$POD" 2>&1)
                        status=$?
                    }
                    # Returns whether the member is to stay, or has left. The pods of a large shrink may be a majority, and must leave one
                    # after the other.
                    is_settled() {
                        case $replicas in
                        [0-9]*) [ "$ordinal" -ge "$replicas" ] || return 0 ;;
                        'status 401' | 'status 403') say "this pod may not read $scale"; return 1 ;;
                        *) say "cannot read $scale"; return 1 ;;
                        esac
                        # A name is listed twice during a replacement, so the work is not done before the answer is "not found".
                        remove_through "$URL,$RAFTKV_ENDPOINTS"
                        if [ "$status" = 2 ]; then # the founders belong to another cluster
                            has_left && return
                            remove_through "$URL"
                        fi
                        case $status in
                        0) say "$POD has been removed" ;;
                        1)
                            has_left && return
                            say "$POD is not listed, but its node has not learned of a removal"
                            ;;
                        *) say "$POD is not removed yet: $answer" ;;
                        esac
                        return 1
                    }
                    # Of the pods that are deleted together, the one with the highest number goes first, and the others do not count on it.
                    goes_first() { # NAME
                        [ "${1%-*}" = "${POD%-*}" ] && [ "${1##*-}" -gt "$ordinal" ] && is_deleted "api/v1/namespaces/$NAMESPACE/pods/$1"
                    }
                    # Returns whether this member is no voter, or a majority is ready without it. Sets `has_majority` if any voter is ready.
                    # While the voters change, those that come or go raise the majority, and are not counted on.
                    is_spare() {
                        voters=0 staying=0 votes=false missing=''
                        members=$(ask_node -f "$URL/members") || return
                        for voter in $(echo "$members" | tr '{' '\n' |
                            sed -n '/"role":"learner"/d; s/^"name":"\([^"]*\)".*"url":"\([^"]*\)".*"role":"\([^"]*\)".*/\1=\3=\2/p'); do
                            name=${voter%%=*} voters=$((voters + 1))
                            ask_node -gf -o /dev/null "${voter##*=}/readyz" && ready=true has_majority=true || ready=false
                            if [ "$name" = "$POD" ]; then
                                votes=true
                            elif $ready && [ "${voter%=*}" = "$name=voter" ] && ! goes_first "$name"; then
                                staying=$((staying + 1))
                            else
                                missing="$missing $name"
                            fi
                        done
                        if ! $votes || [ $((2 * staying)) -gt $voters ]; then return 0; fi
                        ! $has_majority || say "$POD keeps running, because the majority needs it until more of these are ready:$missing"
                        return 1
                    }
                    # The first three pods are the founders, through which all others join. They are never removed.
                    if [ "$ordinal" -ge 3 ]; then
                        has_left # an operator may have removed the member
                        deadline=$(($(date +%s) + removal_seconds))
                        until all_stop || is_settled || [ "$(date +%s)" -ge $deadline ]; do sleep 1; done
                        has_left && exit 0
                    fi
                    # Kubernetes goes on with a rollout although other pods are down. No voter is ready during an election either, so only
                    # a longer time without one shows that there is no majority to keep.
                    deadline=''
                    while has_majority=false; ! all_stop && ! is_spare; do
                        if $has_majority; then
                            deadline=''
                        elif [ "$(date +%s)" -ge "${deadline:=$(($(date +%s) + election_seconds))}" ]; then
                            say "$POD stops, because no voter is ready"
                            break
                        fi
                        sleep 1
                    done
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftkv}
            - {name: tls, mountPath: /run/raftkv-tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: "raftkv-tls", defaultMode: 288} # 0440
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
