# Instances with persistent volumes, which choose their voters. contrib/README.md explains this file.
#
#   raftlock secret | kubectl create secret generic raftlock-secret --from-file=secret=/dev/stdin
#   kubectl apply -f kubernetes-join-volumes.yaml
#
# When all three pods are running, bootstrap the cluster once:
#
#   kubectl exec raftlock-0 -- /raftlock init --pause 30s --timeout 2m
#   kubectl exec raftlock-0 -- /raftlock status --cluster
apiVersion: v1
kind: Service
metadata:
  name: raftlock-peers
spec:
  clusterIP: None
  # The pods must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: raftlock}
  ports:
    - {name: locks, port: 7101}
    - {name: https, port: 7201}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftlock
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: raftlock}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftlock
spec:
  serviceName: raftlock-peers
  replicas: 3
  # By default, each pod waits until the one before it is ready. After a restart of all pods,
  # the first one has no quorum and never gets ready, so no other pod would start.
  podManagementPolicy: Parallel
  minReadySeconds: 15
  selector:
    matchLabels: {app: raftlock}
  template:
    metadata:
      labels: {app: raftlock}
      annotations: # A mesh's sidecar would end before raftlock has handed over.
        traffic.sidecar.istio.io/excludeInboundPorts: "7101"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7101"
        config.linkerd.io/skip-inbound-ports: "7101"
        config.linkerd.io/skip-outbound-ports: "7101"
    spec:
      # Kubernetes would set variables named RAFTLOCK_… for the service.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # Like any process with raftlock, it needs up to 30 s from SIGTERM.
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: raftlock}
      containers:
        - name: raftlock
          image: raftlock # the one that you have built and pushed
          args: [serve]
          env:
            - {name: RAFTLOCK_JOIN, value: "raftlock-peers:7101"}
            - {name: RAFTLOCK_SECRET_FILE, value: "/secret/secret"}
            - {name: RAFTLOCK_DATA_DIR, value: "/data/raftlock"}
            - {name: RAFTLOCK_LISTEN_HTTP, value: ":7201"}
            - {name: RAFTLOCK_LISTEN_HEALTH, value: ":7202"}
            - {name: RAFTLOCK_MEMORY, value: "256MiB"} # raise the resources below with it
            # Keeps the voters on different nodes.
            - {name: RAFTLOCK_ZONE, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            # For commands that you run with kubectl exec.
            - {name: RAFTLOCK_ENDPOINTS, value: "raftlock-peers:7101"}
          ports:
            - {name: locks, containerPort: 7101}
            - {name: https, containerPort: 7201}
            - {name: health, containerPort: 7202}
          readinessProbe:
            httpGet: {path: /, port: health}
            periodSeconds: 2
            timeoutSeconds: 2
          # Only whether the process answers, because a restart does not bring back a quorum.
          startupProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: health}
          resources:
            requests: {cpu: 100m, memory: 320Mi}
            limits: {memory: 512Mi} # twice RAFTLOCK_MEMORY
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - {name: secret, secret: {secretName: raftlock-secret}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
